import DataTransfer
import Foundation

/// Which of a source's databases are imported.
struct ImportScope: Codable, Sendable, Equatable {
    /// The databases to import; nil for all databases and the accounts.
    var databases: Set<String>?

    init(databases: Set<String>?) { self.databases = databases }

    func includes(_ database: String) -> Bool {
        !ServerOwned.isDatabase(database) && (databases?.contains(database) ?? true)
    }

    enum Verdict: Equatable, Sendable {
        case run, skip
        /// The statement changes an account, and must run with administrative privileges.
        case account
    }

    /// Decides whether a statement from the source's binlog is applied. That depends on the schema of the object that
    /// it names, or on the default `database` if the name is unqualified.
    func judge(_ statement: [UInt8], in database: String) -> Verdict {
        let head = StatementHead(statement)
        var schema: String?
        switch head.keyword(at: 0) {
        case nil: return .skip
        // Each server has its own statistics and caches.
        case "FLUSH", "ANALYZE", "OPTIMIZE", "REPAIR", "CHECK": return .skip
        case "GRANT", "REVOKE": return judgeAccounts(head)
        case "SET" where ["PASSWORD", "DEFAULT"].contains(head.keyword(at: 1)): return judgeAccounts(head)
        case "CREATE", "ALTER", "DROP", "RENAME":
            guard let (object, place) = head.first(of: Self.objects) else { break }
            switch object {
            case "USER", "ROLE": return judgeAccounts(head)
            // Scheduled events are copied at the cutover. Until then they run on the source.
            case "EVENT": return .skip
            case "SERVER", "TABLESPACE": return databases == nil ? .run : .skip
            // The binlog has no USE before CREATE, ALTER and DROP DATABASE.
            case "DATABASE", "SCHEMA": schema = head.name(after: place)?.name
            case "INDEX": schema = head.schema(after: "ON")
            case "TRIGGER": schema = head.name(after: place)?.schema ?? head.schema(after: "ON")
            default: schema = head.name(after: place)?.schema
            }
        case "INSERT", "REPLACE", "UPDATE", "DELETE", "TRUNCATE": schema = head.name(after: 0)?.schema
        case "LOAD": schema = head.schema(after: "TABLE")
        default: break
        }
        let named = schema ?? database
        return named.isEmpty || includes(named) ? .run : .skip
    }

    private static let objects: Set = [
        "USER", "ROLE", "EVENT", "TABLE", "VIEW", "TRIGGER", "PROCEDURE", "FUNCTION", "PACKAGE", "DATABASE", "SCHEMA",
        "SEQUENCE", "INDEX", "SERVER", "TABLESPACE",
    ]

    // MARK: Accounts

    private func judgeAccounts(_ head: StatementHead) -> Verdict {
        databases != nil || head.accounts.contains { ServerOwned.isAccount(user: $0.user, host: $0.host) }
            ? .skip : .account
    }
}
