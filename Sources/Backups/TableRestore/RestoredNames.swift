import ClusterCore
import DataTransfer
import MariaDBClient

/// Gives the foreign keys and triggers of restored tables names that are free in the live database.
struct RestoredNames {
    private let session: SQLSession
    private var foreignKeys: [ExactText: SchemaWideNames] = [:]
    /// Messages about the names that were changed.
    private(set) var notes: [String] = []

    init(in session: SQLSession) { self.session = session }

    /// - Parameter table: The table's final name.
    mutating func makeUnique(_ definition: CreateTableStatement, of table: TableName) throws(SQLError) -> String {
        guard definition.hasForeignKeys else { return definition.text }
        var names: SchemaWideNames
        if let known = foreignKeys[table.schema.exact] {
            names = known
        } else {
            names = try .ofForeignKeys(in: table.schema, session)
        }
        defer { foreignKeys[table.schema.exact] = names }
        return definition.renamingForeignKeys { old in
            let new: String = names.claim(old)
            if new != old { note("foreign key \(old) of \(table)", isNamed: new) }
            return new
        }
    }

    mutating func makeUnique(_ programs: [NonTableSchemaObject]) throws(SQLError) -> [NonTableSchemaObject] {
        var triggers: [ExactText: SchemaWideNames] = [:]
        var result: [NonTableSchemaObject] = programs
        for (index, program) in programs.enumerated() where program.kind == "trigger" {
            guard let old = program.qualifiedName else { continue }
            if triggers[old.schema.exact] == nil {
                triggers[old.schema.exact] = try .ofTriggers(in: old.schema, session)
            }
            guard let new = triggers[old.schema.exact]?.claim(old.name), new != old.name,
                let renamed = program.renamingTrigger(to: new)
            else { continue }
            result[index] = renamed
            note(program.name, isNamed: new)
        }
        return result
    }

    private mutating func note(_ object: String, isNamed new: String) {
        notes.append("the \(object) is restored as \(new), because another table in that schema uses its name")
    }
}
