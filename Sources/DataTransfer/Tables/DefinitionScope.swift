/// A group of schema or account definitions that one query reads and checksums.
package enum DefinitionScope: Codable, Sendable, Hashable {
    /// Accounts, roles, privileges and `CREATE SERVER` entries, except those of users that are local to each server.
    case accounts(except: [String])
    case routines
    /// The definitions of databases and triggers.
    case databases
    case tables(TableRange)
    /// The options of sequences, without their current values. The query fails on a server that lacks one of them.
    case sequences([TableRange.Name])

    /// A scope gets a new key when its content changes. Sites with different releases then skip the comparison, instead of
    /// reporting false differences.
    private enum CodingKeys: String, CodingKey {
        case accounts, routines, databases, sequences
        case tables = "tablesWithForeignKeys"
    }
}
