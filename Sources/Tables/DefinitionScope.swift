/// A part of the definitions that one statement reads.
package enum DefinitionScope: Codable, Sendable, Hashable {
    /// Accounts, roles, rights and `CREATE SERVER`. - Parameter except: Users that each server has for itself.
    case accounts(except: [String])
    case routines
    /// Databases, triggers and foreign keys.
    case databases
    case tables(TableRange)
    /// How they count, not where they stand. A server that lacks one of them fails at the statement.
    case sequences([TableRange.Name])
}
