import APIModel
import ClusterCore
import DataTransfer
import MariaDBClient

/// A server's definitions of accounts, privileges, routines, events, tables and so on, as texts by name.
///
/// Two servers are equal when they have the same texts. A colon separates an object from one of its parts: `account
/// app@%: rights on shop.*` is a part of `account app@%`.
package struct SchemaAndGrantDefinitions: Sendable, Equatable {
    var texts: [ExactText: String]

    package init(_ texts: [ExactText: String] = [:]) { self.texts = texts }

    /// A definition that differs between the leader and another member.
    package struct Difference: Sendable, Hashable {
        @ExactText package var name: String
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
            if mine?.exact == theirs?.exact || Self.areEqualOptions(of: name.description, mine, theirs) { return nil }
            return Difference(name: name.description, leader: mine, member: theirs)
        }
        let missing = Set(all.filter { $0.leader == nil || $0.member == nil }.map(\.name.exact))
        return all.filter { one in
            if one.schemas.contains(where: { missing.contains("database \($0)") }) { return false }
            // A view is also listed as a table with columns. Report it only once, as a view.
            let view: ExactText = one.object.after(prefix: "table ").map { "view \($0)" } ?? ""
            if texts[view] != nil || member.texts[view] != nil { return false }
            return one.name == one.object || !missing.contains(one.object.exact)
        }.sorted { $0.name.exact < $1.name.exact }
    }

    /// `ALTER USER … ACCOUNT UNLOCK` and its like store a default value that a new account leaves out.
    private static func areEqualOptions(of name: String, _ one: String?, _ other: String?) -> Bool {
        guard name.hasPrefix("account "), object(of: name) == name, let one, let other else { return false }
        func options(_ json: String) -> Set<ExactText> {
            Set(json.dropFirst().dropLast().split(separator: ",").map { String($0).exact }).subtracting(defaultOptions)
        }
        return options(one) == options(other)
    }

    private static let defaultOptions: [ExactText] = [
        #""account_locked":false"#, #""password_lifetime":-1"#, #""max_questions":0"#, #""max_updates":0"#,
        #""max_connections":0"#, #""max_user_connections":0"#, #""max_statement_time":0.000000"#, #""ssl_type":0"#,
        #""ssl_cipher":"""#, #""x509_issuer":"""#, #""x509_subject":"""#,
    ]

    /// How the names of parts begin, for each kind of object that has parts. An object's own name may contain a colon.
    private static let parts: [String: [String]] = [
        "table": ["column ", "key ", "foreign key on ", "check ", "partition ", "sequence"],
        "account": accountParts, "role": accountParts,
    ]
    private static let accountParts: [String] = ["authentication", "default role", "rights on ", "role ", "proxy for "]

    package static func object(of name: String) -> String {
        let beginnings: [String] = parts[name.cut(at: " ")?.before ?? ""] ?? []
        return beginnings.reduce(name) { $0.cut(at: ": " + $1)?.before ?? $0 }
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
        for check in checks.sorted(by: { $0.item.exact < $1.item.exact }) {
            guard let (listed, text) = check.item.cut(at: "\n") else { continue }
            // The list has NUL, which no name can contain, for each line break in a name.
            let name: String = listed.fields(separatedBy: "\0").joined(separator: "\n")
            // A long definition is truncated, so append the checksum, which covers all of it.
            let isCut = check.item.unicodeScalars.count >= SchemaChecksumScope.itemMax
            add(name, isCut ? "\(text)… (\(check.checksum))" : text)
        }
    }

    private mutating func add(_ name: String, _ text: String) {
        texts[name.exact] = texts[name.exact].map { "\($0); \(text)" } ?? text
    }
}

extension SchemaAndGrantDefinitions.Difference {
    /// The schemas that the object may be in, such as `shop` for `table shop.orders`. Only dots in names yield several.
    package var schemas: [ExactText] {
        let kinds = ["table ", "view ", "trigger ", "event ", "procedure ", "function ", "package body ", "package "]
        guard let qualified = kinds.compactMap(object.after(prefix:)).first else { return [] }
        return TableName.candidates(for: qualified).map(\.schema.exact)
    }

    /// Whether the text holds part of a password hash. It is never shown, because it would allow offline guessing.
    var isSecret: Bool { name.hasSuffix(": authentication") || name.after(prefix: "server ") != nil }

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
