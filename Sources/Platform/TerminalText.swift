import Foundation

extension String {
    /// Stands for a line break inside a name or a value, which is escaped even where the layout is kept. It is a
    /// Unicode noncharacter, which no identifier of MariaDB can contain.
    package static let quotedLineBreak: Unicode.Scalar = "\u{10FFFE}"

    /// The text with `\u001b` and the like in place of characters that a terminal would obey. Names and values come from
    /// applications, which could otherwise hide or forge output. JSON keeps its meaning. (I25)
    ///
    /// - Parameter keepsLayout: Whether line breaks and tabs stay.
    package func escapingControlCharacters(keepsLayout: Bool = false) -> String {
        func isControl(_ scalar: Unicode.Scalar) -> Bool {
            switch scalar.value {
            case 0x09, 0x0A: !keepsLayout
            // The later ranges break lines, or change the direction of the text.
            case 0..<0x20, 0x7F...0x9F, 0x2028...0x202E, 0x2066...0x2069, Self.quotedLineBreak.value: true
            default: false
            }
        }
        guard unicodeScalars.contains(where: isControl) else { return self }
        return unicodeScalars.map { scalar -> String in
            guard isControl(scalar) else { return String(scalar) }
            let value: UInt32 = scalar == Self.quotedLineBreak ? 0x0A : scalar.value
            return "\\u" + String(value | 0x10000, radix: 16).dropFirst()
        }.joined()
    }

    /// The text with its later lines indented, so that none of them can pass for a line of other output.
    package var indentingLaterLines: String {
        let lines: [String] = components(separatedBy: "\n")
        return (lines.prefix(1) + lines.dropFirst().map { $0.hasPrefix("  ") ? $0 : "  " + $0 }).joined(separator: "\n")
    }

    /// At most `count` Unicode scalars, with control characters escaped, so that a terminal does not interpret them.
    package func shortened(to count: Int) -> String {
        var text = ""
        for scalar in unicodeScalars.prefix(count) {
            let isControl = scalar.properties.generalCategory == .control
            text += isControl ? scalar.escaped(asASCII: true) : String(scalar)
        }
        return unicodeScalars.dropFirst(count).isEmpty ? text : text + "…"
    }
}

extension FileHandle {
    /// Writes a line that is safe to show in a terminal.
    package func writeLine(_ line: String) {
        write(Data((line.escapingControlCharacters(keepsLayout: true) + "\n").utf8))
    }
}

extension [String] {
    /// One line for each item. A line break inside an item, as in a table's name, is escaped.
    package func joinedAsLines(indent: String = "") -> String {
        map { $0.escapingControlCharacters() }.joined(separator: "\n" + indent)
    }
}
