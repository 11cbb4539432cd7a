import ClusterCore
import NIOCore

/// A JSON syntax error, or an exceeded parser limit.
struct JSONError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The byte offset of the error in the JSON text.
    var offset: Int
    var reason: String
    var description: String { "\(reason) at byte \(offset)" }
}

/// Reads one JSON text (RFC 8259) of UTF-8. Strict: no comments, no trailing commas, no lone surrogates, no name twice in
/// one object. Depth and number of values are bounded, so memory is a small multiple of the text.
struct JSONParser {
    static let depthMax = 64
    static let valuesMax = 1_000_000
    /// An object or array takes as much memory as several plain values.
    static let containersMax: Int = 200_000

    private let bytes: UnsafeRawBufferPointer
    private var offset = 0
    private var depth = 0
    private var values = 0
    private var containers: Int = 0

    static func parse(_ bytes: [UInt8]) throws(JSONError) -> JSONValue { try parse(ByteBuffer(bytes: bytes)) }

    static func parse(_ buffer: ByteBuffer) throws(JSONError) -> JSONValue {
        try buffer.withUnsafeReadableBytes { bytes in Result { () throws(JSONError) in try parse(bytes) } }.get()
    }

    private static func parse(_ bytes: UnsafeRawBufferPointer) throws(JSONError) -> JSONValue {
        var parser = JSONParser(bytes: bytes)
        let value = try parser.value()
        parser.skipWhitespace()
        guard parser.offset == bytes.count else { throw parser.error("something follows the JSON value") }
        return value
    }

    private init(bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    private func error(_ reason: String) -> JSONError { JSONError(offset: offset, reason: reason) }

    private var next: UInt8? { offset < bytes.count ? bytes[offset] : nil }

    private mutating func skipWhitespace() {
        while let byte = next, byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09 { offset += 1 }
    }

    /// Skips whitespace, then consumes `byte` if it comes next.
    private mutating func take(_ byte: Character) -> Bool {
        skipWhitespace()
        guard next == byte.asciiValue else { return false }
        offset += 1
        return true
    }

    private mutating func value() throws(JSONError) -> JSONValue {
        skipWhitespace()
        values += 1
        guard values <= JSONParser.valuesMax else { throw error("more than \(JSONParser.valuesMax) values") }
        guard let byte = next else { throw error("the JSON text ends too soon") }
        switch byte {
        case UInt8(ascii: "{"): return try nested { parser throws(JSONError) in try parser.object() }
        case UInt8(ascii: "["): return try nested { parser throws(JSONError) in try parser.array() }
        case UInt8(ascii: "\""): return .string(try string())
        case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"): return .number(try number())
        case UInt8(ascii: "t"): return try word("true", .bool(true))
        case UInt8(ascii: "f"): return try word("false", .bool(false))
        case UInt8(ascii: "n"): return try word("null", .null)
        default: throw error("no JSON value begins with byte 0x\(String(byte, radix: 16))")
        }
    }

    private mutating func nested(
        _ body: (inout JSONParser) throws(JSONError) -> JSONValue
    ) throws(JSONError) -> JSONValue {
        containers += 1
        guard containers <= JSONParser.containersMax else {
            throw error("more than \(JSONParser.containersMax) objects and arrays; send a large document as a string")
        }
        depth += 1
        guard depth <= JSONParser.depthMax else { throw error("deeper than \(JSONParser.depthMax) levels") }
        offset += 1
        let value = try body(&self)
        depth -= 1
        return value
    }

    private mutating func object() throws(JSONError) -> JSONValue {
        var members: [JSONObjectField] = []
        var names: Set<ExactText> = []
        if take("}") { return .object([]) }
        repeat {
            skipWhitespace()
            guard next == UInt8(ascii: "\"") else { throw error("a member's name is expected") }
            let name = try string()
            guard names.insert(name.exact).inserted else { throw error("the name \"\(name)\" appears twice") }
            guard take(":") else { throw error("':' is expected") }
            members.append(JSONObjectField(name: name, value: try value()))
        } while take(",")
        guard take("}") else { throw error("',' or '}' is expected") }
        return .object(members)
    }

    private mutating func array() throws(JSONError) -> JSONValue {
        var elements: [JSONValue] = []
        if take("]") { return .array([]) }
        repeat { elements.append(try value()) } while take(",")
        guard take("]") else { throw error("',' or ']' is expected") }
        return .array(elements)
    }

    private mutating func word(_ word: StaticString, _ value: JSONValue) throws(JSONError) -> JSONValue {
        let end = offset + word.utf8CodeUnitCount
        guard end <= bytes.count,
            word.withUTF8Buffer({ bytes[offset..<end].elementsEqual($0) })
        else { throw error("'\(word)' is expected") }
        offset = end
        return value
    }

    private mutating func digits() throws(JSONError) {
        let start = offset
        while let byte = next, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) { offset += 1 }
        if offset == start { throw error("a digit is expected") }
    }

    private mutating func number() throws(JSONError) -> String {
        let start = offset
        if next == UInt8(ascii: "-") { offset += 1 }
        if next == UInt8(ascii: "0") { offset += 1 } else { try digits() }
        if next == UInt8(ascii: ".") {
            offset += 1
            try digits()
        }
        if next == UInt8(ascii: "e") || next == UInt8(ascii: "E") {
            offset += 1
            if next == UInt8(ascii: "+") || next == UInt8(ascii: "-") { offset += 1 }
            try digits()
        }
        return String(decoding: bytes[start..<offset], as: UTF8.self)
    }

    private mutating func string() throws(JSONError) -> String {
        offset += 1
        var content: [UInt8] = []
        var runStart = offset
        while true {
            guard let byte = next else { throw error("unterminated string") }
            switch byte {
            case UInt8(ascii: "\""):
                content.append(contentsOf: bytes[runStart..<offset])
                guard let text = String(validating: content, as: UTF8.self) else {
                    throw error("the string is not UTF-8")
                }
                offset += 1
                return text
            case UInt8(ascii: "\\"):
                content.append(contentsOf: bytes[runStart..<offset])
                offset += 1
                content.append(contentsOf: String(try escaped()).utf8)
                runStart = offset
            case 0..<0x20: throw error("a control character must be escaped")
            default: offset += 1
            }
        }
    }

    /// Parses the escape sequence after a backslash in a string.
    private mutating func escaped() throws(JSONError) -> Unicode.Scalar {
        guard let byte = next else { throw error("unterminated string") }
        offset += 1
        switch byte {
        case UInt8(ascii: "\""): return "\""
        case UInt8(ascii: "\\"): return "\\"
        case UInt8(ascii: "/"): return "/"
        case UInt8(ascii: "b"): return "\u{8}"
        case UInt8(ascii: "f"): return "\u{C}"
        case UInt8(ascii: "n"): return "\n"
        case UInt8(ascii: "r"): return "\r"
        case UInt8(ascii: "t"): return "\t"
        case UInt8(ascii: "u"): return try unicodeEscape()
        default: throw error("invalid escape sequence")
        }
    }

    private mutating func unicodeEscape() throws(JSONError) -> Unicode.Scalar {
        let first = try hexUnit()
        if let scalar = Unicode.Scalar(UInt32(first)) { return scalar }
        guard UTF16.isLeadSurrogate(first), next == UInt8(ascii: "\\"), offset + 1 < bytes.count,
            bytes[offset + 1] == UInt8(ascii: "u")
        else { throw error("a lone surrogate") }
        offset += 2
        let second = try hexUnit()
        guard UTF16.isTrailSurrogate(second),
            let scalar = Unicode.Scalar(0x10000 + ((UInt32(first) - 0xD800) << 10) + (UInt32(second) - 0xDC00))
        else { throw error("a lone surrogate") }
        return scalar
    }

    private mutating func hexUnit() throws(JSONError) -> UInt16 {
        guard offset + 4 <= bytes.count else { throw error("four hexadecimal digits are expected") }
        var unit: UInt16 = 0
        for byte in bytes[offset..<offset + 4] {
            guard let digit = Character(Unicode.Scalar(byte)).hexDigitValue else {
                throw error("four hexadecimal digits are expected")
            }
            unit = unit << 4 | UInt16(digit)
        }
        offset += 4
        return unit
    }
}
