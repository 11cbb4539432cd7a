import Platform
import Testing

@Test func controlCharactersAreEscapedAsInJSON() {
    let text = "a\u{1B}[2J\r\u{9B}\u{202E}é\n"
    #expect(text.escapingControlCharacters() == #"a\u001b[2J\u000d\u009b\u202eé\u000a"#)
    #expect(text.escapingControlCharacters(keepsLayout: true).hasSuffix("é\n"))
}
