import Platform
import Testing

@Suite("Remedies of messages that quote another error")
struct RemedyTests {
    @Test(
        "The remedy follows as a sentence of its own",
        arguments: ["cannot copy: timed out", "cannot copy: timed out."])
    func appended(message: String) {
        #expect(message.addingRemedy("Try again") == "cannot copy: timed out. Try again")
    }

    @Test(
        "A quoted error that names a command or a manual page keeps its own remedy",
        arguments: ["cannot copy: run `wolfscale verify`", "cannot copy: see /usr/share/doc/wolfscale/docs/README.md"])
    func kept(message: String) {
        #expect(message.addingRemedy("Try again") == message)
    }
}
