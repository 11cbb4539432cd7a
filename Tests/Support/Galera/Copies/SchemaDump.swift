import MariaDBClient

/// A file with the `mariadb-dump` of some schemas, with which other servers are compared.
struct SchemaDump {
    private let schemas: [String]
    private let path: String
    private let moreOptions: [String]

    init(of schemas: [String], at server: SQLConfiguration, to path: String, moreOptions: [String] = []) throws {
        self.schemas = schemas
        self.path = path
        self.moreOptions = moreOptions
        try dump(server, to: path)
    }

    /// Throws with the first differences, unless the server has the same dump.
    func requireEqual(_ server: SQLConfiguration, as name: String) throws {
        let found: String = path + ".other"
        try dump(server, to: found)
        let result: (status: Int32, output: String) = try Lab.run(
            "sh",
            [
                "-c",
                #"cmp -s "$0" "$1" || { diff -a -F '^USE\|^CREATE TABLE' -U1 "$0" "$1" | cut -c1-400 | head -60; exit 1; }"#,
                path, found,
            ],
            expecting: nil)
        guard result.status == 0 else { throw LabError("\(name) differs from the source:\n\(result.output)") }
    }

    /// Leaves out what rightly differs: counters, which depend on the cluster's size, and the state of events.
    private func dump(_ server: SQLConfiguration, to path: String) throws {
        let address: [String] =
            switch server.address {
            case .unix(let socket): ["--socket=\(socket)"]
            case .tcp(let host, let port): ["--host=\(host)", "--port=\(port)"]
            }
        let options: [String] = [
            "--no-defaults", "--skip-ssl", "--user=\(server.user)", "--password=\(server.password ?? "")",
            "--result-file=\(path)",
            "--skip-comments", "--skip-extended-insert", "--skip-lock-tables", "--hex-blob", "--routines", "--events",
            // An invalid view is an error, and is left out.
            "--force", "--databases",
        ]
        try Lab.run("mariadb-dump", options + address + moreOptions + schemas, expecting: nil)
        let script: String =
            "s/ AUTO_INCREMENT=[0-9]+//; s/ PRESERVE (ENABLE|DISABLE ON SLAVE|DISABLE)/ PRESERVE/; /^-- failed on view/d"
            // A statement that fails draws numbers only on its own node.
            + "; /^DO SETVAL\\(`numbers`/d"
            // A RENAME TABLE that fails is not logged, but leaves quotes in its table's triggers.
            + "; s/( TRIGGER on_[a-z]+ BEFORE UPDATE ON )`([a-z0-9]+)`/\\1\\2/"
            // Without sql_quote_show_create, a statement reaches the other nodes with an unquoted definer.
            + #"; s/DEFINER=[`"]([a-z]+)[`"]@/DEFINER=\1@/"#
            // mariadb-dump turns that variable on only when it reaches the first table.
            + "; /^CREATE (DATABASE|SEQUENCE) /s/`//g"
        try Lab.run("sed", ["-i", "-E", script, path], environment: ["LC_ALL": "C"])
        try Lab.run("grep", ["-aq", "^INSERT INTO", path])
    }
}
