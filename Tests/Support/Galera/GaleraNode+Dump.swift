import MariaDBClient

/// Compares servers by what `mariadb-dump` prints.
extension GaleraNode {
    /// The lines of a dump. They are sorted, because rows without a key have no order.
    func dump(_ arguments: [String]) throws -> [Substring] {
        let options: [String] = ["--skip-comments", "--single-transaction", "--skip-extended-insert"]
        return try runClient("mariadb-dump", options + arguments).split(separator: "\n").sorted()
    }

    /// Throws unless all servers have the same dump of their user databases.
    public static func requireEqualDumps(_ servers: [GaleraNode], options: [String] = []) throws {
        let system: [String] = ["mysql", "sys", "information_schema", "performance_schema"]
        let dumps: [[Substring]] = try servers.map { server in
            let databases: [String] = try server.execute("SHOW DATABASES").rows.compactMap { $0[0] }
            return try server.dump(options + ["--databases"] + databases.filter { !system.contains($0) })
        }
        for (server, dump) in zip(servers, dumps) where dump != dumps[0] {
            throw LabError("the dumps of \(servers[0].name) and \(server.name) differ: \(difference(dumps[0], dump))")
        }
    }

    /// The first lines that only one of two dumps has.
    static func difference(_ first: [Substring], _ second: [Substring]) -> String {
        "only the first has \(Set(first).subtracting(second).sorted().prefix(5)), "
            + "and only the second \(Set(second).subtracting(first).sorted().prefix(5))"
    }
}
