import Foundation
import FoundationXML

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

extension XMLTree {
    /// The root element; nil if the document is malformed or cut off.
    init?(_ bytes: [UInt8]) {
        let (parser, builder) = (XMLParser(data: Data(bytes)), Builder())
        parser.delegate = builder
        guard !bytes.isEmpty, parser.parse(), parser.parserError == nil, let root = builder.root else { return nil }
        self = root
    }

    private final class Builder: NSObject, XMLParserDelegate {
        private(set) var root: XMLTree?
        private var open: [XMLTree] = []
        private static let depthMax = 32

        func parser(
            _ parser: XMLParser, didStartElement name: String, namespaceURI: String?, qualifiedName: String?,
            attributes: [String: String]
        ) {
            open.append(XMLTree(name: name))
            if open.count > Self.depthMax { parser.abortParsing() }
        }

        func parser(_ parser: XMLParser, foundCharacters characters: String) {
            if !open.isEmpty { open[open.count - 1].text += characters }
        }

        func parser(_ parser: XMLParser, didEndElement name: String, namespaceURI: String?, qualifiedName: String?) {
            guard let element = open.popLast() else { return }
            if open.isEmpty { root = element } else { open[open.count - 1].children.append(element) }
        }
    }
}
