/// A part of the definitions that one statement reads.
package enum DefinitionScope: Codable, Sendable, Hashable {
    /// Accounts, roles, rights and `CREATE SERVER`. - Parameter except: Users that each server has for itself.
    case accounts(except: [String])
    case routines
    /// Databases and triggers.
    case databases
    case tables(TableRange)
    /// How they count, not where they stand. A server that lacks one of them fails at the statement.
    case sequences([TableRange.Name])

    /// A scope gets a new key when its content changes. Sites with different releases then skip the comparison, instead of
    /// reporting false differences.
    private enum CodingKeys: String, CodingKey {
        case accounts, routines, databases, sequences
        case tables = "tablesWithForeignKeys"
    }
}
