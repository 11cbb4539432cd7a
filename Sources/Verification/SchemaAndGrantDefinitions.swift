import APIModel
import DataTransfer
import MariaDBClient

/// A server's definitions of accounts, privileges, routines, events, tables and so on, as texts by name.
///
/// Two servers are equal when they have the same texts. A colon separates an object from one of its parts: `account
/// app@%: rights on shop.*` is a part of `account app@%`.
package struct SchemaAndGrantDefinitions: Sendable, Equatable {
    var texts: [String: String]

    package init(_ texts: [String: String] = [:]) { self.texts = texts }

    /// A definition that differs between the leader and another member.
    package struct Difference: Sendable, Hashable {
        package var name: String
        /// The leader's text; nil if it lacks the definition.
        package var leader: String?
        package var member: String?

        package init(name: String, leader: String?, member: String?) {
            self.name = name
            self.leader = leader
            self.member = member
        }

        /// The account, table or other object that the definition belongs to.
        package var object: String { SchemaAndGrantDefinitions.object(of: name) }
    }

    /// How a member differs from this server, the leader. If a whole object is missing, its parts are not listed.
    package func differences(at member: SchemaAndGrantDefinitions) -> [Difference] {
        let all = Set(texts.keys).union(member.texts.keys).compactMap { name -> Difference? in
            let (mine, theirs) = (texts[name], member.texts[name])
            return mine == theirs ? nil : Difference(name: name, leader: mine, member: theirs)
        }
        let missing = Set(all.filter { $0.leader == nil || $0.member == nil }.map(\.name))
        return all.filter { one in
            if missing.contains("database \(one.schema)") { return false }
            // A view is also listed as a table with columns. Report it only once, as a view.
            let view = one.object.hasPrefix("table ") ? "view " + one.object.dropFirst(6) : ""
            if texts[view] != nil || member.texts[view] != nil { return false }
            return one.name == one.object || !missing.contains(one.object)
        }.sorted { $0.name < $1.name }
    }

    package static func object(of name: String) -> String {
        name.firstRange(of: ": ").map { String(name[..<$0.lowerBound]) } ?? name
    }

    /// Reads the definitions of these scopes. This is no snapshot: concurrent DDL may or may not be seen.
    package static func read(
        _ session: SQLSession, _ scopes: [SchemaChecksumScope] = SchemaChecksumScope.all
    ) throws(SQLError) -> SchemaAndGrantDefinitions {
        var definitions = SchemaAndGrantDefinitions()
        for scope in scopes {
            for row in try session.query(scope.facts).rows {
                if let name = row[0] { definitions.add(name, row[1] ?? "") }
            }
        }
        return definitions
    }

    /// Parses the definitions that ``SchemaChecksumScope/list(_:run:)`` returns.
    package init(_ checks: some Sequence<ChecksumResult>) {
        self.init()
        for check in checks.sorted(by: { $0.item < $1.item }) {
            let parts = check.item.split(separator: "\n", maxSplits: 1, omittingEmptySubsequences: false)
            guard parts.count > 1 else { continue }
            // A long definition is truncated, so append the checksum, which covers all of it.
            let isCut = check.item.unicodeScalars.count >= SchemaChecksumScope.itemMax
            add(String(parts[0]), isCut ? "\(parts[1])… (\(check.checksum))" : String(parts[1]))
        }
    }

    private mutating func add(_ name: String, _ text: String) {
        texts[name] = texts[name].map { "\($0); \(text)" } ?? text
    }
}

extension SchemaAndGrantDefinitions.Difference {
    /// The object's schema, such as `shop` for `table shop.orders`; empty if it has none.
    package var schema: Substring {
        let kinds = ["table ", "view ", "trigger ", "event ", "procedure ", "function ", "package body ", "package "]
        guard let kind = kinds.first(where: name.hasPrefix) else { return "" }
        return name.dropFirst(kind.count).prefix { $0 != "." }
    }

    /// Whether the text holds part of a password hash. It is never shown, because it would allow offline guessing.
    var isSecret: Bool { name.hasSuffix(": authentication") || name.hasPrefix("server ") }

    private static let shownMax = 200

    /// The difference as `GET /status` reports it, without secrets.
    package func reported(at id: String, reference: String = "the leader") -> DataVerificationStatus.SchemaDifference {
        func shown(_ text: String?) -> String? { isSecret ? text.map { _ in "" } : text }
        return DataVerificationStatus.SchemaDifference(
            node: id, name: name, leader: shown(leader), member: shown(member),
            text: description(at: id, reference: reference))
    }

    /// Describes the difference in a sentence. `reference` names what the member was compared with.
    func description(at id: String, reference: String = "the leader") -> String {
        func shown(_ text: String?) -> String? {
            let words = text?.split(separator: " ").joined(separator: " ") ?? ""
            guard !isSecret, !words.isEmpty, words != "{}", words.count <= Self.shownMax, !words.contains("\n") else {
                return nil
            }
            return words.replacing(",", with: ", ").replacing(",  ", with: ", ")
        }
        switch (leader, member) {
        case (nil, _): return "\(name)\(shown(member).map { ": \($0)," } ?? " is") at \(id) only"
        case (_, nil): return "\(name)\(shown(leader).map { ": \($0)," } ?? " is") missing at \(id)"
        default:
            guard let mine = shown(leader), let theirs = shown(member) else { return "\(name) differs at \(id)" }
            return "\(name): \(theirs) at \(id), and \(mine) at \(reference)"
        }
    }
}
