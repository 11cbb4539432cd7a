import CExpat
import Platform

/// An element of an XML response.
struct XMLTree {
    var name: String
    var text = ""
    var children: [XMLTree] = []

    func all(_ name: String) -> [XMLTree] { children.filter { $0.name == name } }

    /// The text of the first element at this path.
    subscript(path: String...) -> String? { path.reduce(self as XMLTree?) { $0?.all($1).first }?.text }

    /// The code and message of an AWS error response.
    var errorText: String { ["Code", "Message"].compactMap { self[$0] ?? self["Error", $0] }.joined(separator: ": ") }
}

/// Parsed with Expat. Foundation's parser would add libxml2 and a second copy of ICU to the container image.
extension XMLTree {
    /// The root element; nil if the document is malformed or cut off.
    init?(_ bytes: [UInt8]) {
        guard let count = Int32(exactly: bytes.count), let parser = XML_ParserCreate(nil) else { return nil }
        defer { XML_ParserFree(parser) }
        let builder = Builder(parser)
        XML_SetUserData(parser, Unmanaged.passUnretained(builder).toOpaque())
        XML_SetStartElementHandler(parser) { context, name, _ in
            if let name { Builder.from(context).start(String(cString: name)) }
        }
        XML_SetEndElementHandler(parser) { context, _ in Builder.from(context).end() }
        XML_SetCharacterDataHandler(parser) { context, text, length in
            Builder.from(context).append(UnsafeRawBufferPointer(start: text, count: Int(length)))
        }
        let status = withExtendedLifetime(builder) {
            bytes.withUnsafeBytes { XML_Parse(parser, $0.bindMemory(to: CChar.self).baseAddress, count, 1) }
        }
        guard status == XML_STATUS_OK, let root = builder.root else { return nil }
        self = root
    }

    private final class Builder {
        private(set) var root: XMLTree?
        private let parser: XML_Parser
        private var open: [XMLTree] = []
        private static let depthMax = 32

        init(_ parser: XML_Parser) { self.parser = parser }

        static func from(_ context: UnsafeMutableRawPointer?) -> Builder {
            Unmanaged<Builder>.fromOpaque(context!).takeUnretainedValue()
        }

        func start(_ name: String) {
            open.append(XMLTree(name: name))
            if open.count > Self.depthMax { XML_StopParser(parser, 0) }
        }

        func append(_ text: UnsafeRawBufferPointer) {
            if !open.isEmpty { open[open.count - 1].text += String(decoding: text, as: UTF8.self) }
        }

        func end() {
            guard let element = open.popLast() else { return }
            if open.isEmpty { root = element } else { open[open.count - 1].children.append(element) }
        }
    }
}

extension BlockingHTTPRequest.Response {
    var xml: XMLTree? { XMLTree(body) }
}
