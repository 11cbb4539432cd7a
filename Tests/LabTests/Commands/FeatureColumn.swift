import Foundation
import LabSupport
import Testing

/// One topology's column of docs/reference/features.md. Runs commands and routes, and compares each outcome with its cell.
final class FeatureColumn {
    private enum Cell: Equatable {
        case supported
        case refused(reason: String)
    }

    private let node: LabNode
    private var cells: [String: Cell] = [:]
    private(set) var unchecked: Set<String> = []

    /// - Parameter node: The member that gets a request unless another one is named.
    init(_ topology: String, at node: LabNode) throws {
        self.node = node
        let file = URL(filePath: Lab.repository + "/docs/reference/features.md")
        let rows = try String(contentsOf: file, encoding: .utf8).split(separator: "\n").filter { $0.hasPrefix("| ") }
            .map { $0.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) } }
        let header = try #require(rows.first { $0[0] == "feature" })
        let index = try #require(header.firstIndex(of: topology))
        for row in rows where row.count == header.count && row != header {
            var cell = Cell.supported
            if row[index] != "yes" {
                let refusal = try #require(rows.first { "no (\($0[0]))" == row[index] }, "\(row)")
                cell = .refused(reason: refusal[1].filter { $0 != "`" })
            }
            for name in row[1].matches(of: /`([^`]+)`/) { cells[String(name.1)] = cell }
        }
        unchecked = Set(cells.keys)
    }

    /// Compares the table's routes with the agent's OpenAPI document, which `OpenAPITests` compares with the router.
    func requireAllRoutes() throws {
        let document = try JSONSerialization.jsonObject(with: node.http("GET", "/openapi.json").body) as? [String: Any]
        let paths = try #require(document?["paths"] as? [String: [String: Any]])
        let routes = paths.flatMap { path, methods in methods.keys.map { "\($0.uppercased()) \(path)" } }
        #expect(Set(routes).symmetricDifference(cells.keys.filter { $0.contains("/") }) == [])
    }

    func supports(_ name: String) -> Bool { cells[name] == .supported }

    /// Checks a supported feature that is more than one request. `body` throws if it does not work.
    func use(_ name: String, _ body: () throws -> Void) throws {
        unchecked.remove(name)
        #expect(cells[name] == .supported, "\(name)")
        try body()
    }

    /// - Parameter precondition: Part of the error with which a topology that has the feature may decline this request.
    /// - Returns: What the command printed.
    @discardableResult
    func command(
        _ name: String, _ arguments: String = "", at member: LabNode? = nil, unless precondition: String? = nil,
        takesConfiguration: Bool = true
    ) throws -> String {
        let words = "\(name) \(arguments)".split(separator: " ").map(String.init)
        let (status, output) = try Lab.run(
            Lab.agent, words + (takesConfiguration ? ["--config", (member ?? node).configuration] : []),
            environment: ["PATH": Lab.pathWithTemplates], expecting: nil, within: .seconds(300))
        try compare(name, succeeded: status == 0, isRefusal: status == 1, "exit \(status): \(output)", precondition)
        return output
    }

    /// - Parameter parameter: The value for the placeholder in the route's path.
    func route(
        _ name: String, _ body: String = "{}", parameter: String = "", query: String = "", at member: LabNode? = nil,
        unless precondition: String? = nil
    ) throws {
        let words = name.replacing(/\{\w+\}/, with: parameter).split(separator: " ").map(String.init)
        let (status, text) = try Lab.eventually("\(name) is available", every: .milliseconds(200)) {
            let answer = try (member ?? node).http(words[0], words[1] + query, body: words[0] == "POST" ? body : nil)
            let text = "\(answer.status): \(String(decoding: answer.body, as: UTF8.self))"
            // Clients retry a 503, so a permanent one fails the test.
            if answer.status == 503 { throw LabError(text) }
            return (answer.status, text)
        }
        try compare(name, succeeded: status == 200, isRefusal: [400, 404, 409].contains(status), text, precondition)
    }

    private func compare(_ name: String, succeeded: Bool, isRefusal: Bool, _ text: String, _ precondition: String?)
        throws
    {
        unchecked.remove(name)
        switch try #require(cells[name], "docs/reference/features.md lacks \(name)") {
        case .supported:
            let isDeclined = isRefusal && precondition.map { text.contains($0) } == true
            #expect(succeeded || isDeclined, "\(name) should work: \(text)")
        case .refused(let reason):
            #expect(isRefusal && text.contains(reason), "\(name) should be refused with '\(reason)': \(text)")
        }
    }
}
