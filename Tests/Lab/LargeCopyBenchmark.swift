import ArgumentParser
import Foundation
import LabSupport
import MariaDBClient

struct LargeCopyBenchmark: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "bench-large-copy",
        abstract: "Copies of a Galera site whose indexes exceed the buffer pool, beside other tools.",
        discussion: """
            Each page read takes 1 ms, except in the part `scale`. Each copy is also made with a tenth of the rows. A tool that is stopped at \
            --peer-seconds counts with that time, so the ratio is then an upper bound.
            """)

    enum Part: String, CaseIterable, ExpressibleByArgument { case sql, physical, restore, compare, scale }

    @Option(parsing: .upToNextOption) var parts: [Part] = [.sql, .physical, .restore]
    @Option(help: "The rows of the smaller copy by SQL, and of the table that is compared.") var rows: Int = 220_000
    @Option(help: "The size of the larger physical copy, of the backup, and of the larger site of `scale`, in GB.")
    var gigabytes: Double = 4
    @Option(help: "When mariadb-dump and mydumper are stopped.") var peerSeconds: Int = 60
    @Option(help: "The tables of the larger site of `scale`.") var tables: Int = 5_000
    @Option(help: "How often `compare` measures. It prints the medians.") var rounds: Int = 3
    @Option(help: "Another build of the agent, which `compare` measures too.") var beside: String?
    @Flag(
        inversion: .prefixedNo,
        help: "For compare. Without it, each page is a read of its own, as in a fragmented table.")
    var readAhead = true
    @Flag(help: "One JSON object a line.") var json: Bool = false

    func run() throws {
        let folder: String = try Lab.makeFolder("large-copy")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        if parts.contains(.scale) { try measureScale(folder) }
        try PageReadDelay.install(microseconds: 1_000, in: folder)
        if parts.contains(.compare) { try measureComparisons() }
        if parts.contains(.sql) { try withSource(poolMB: 10) { try measureSQL($0, folder) } }
        guard parts.contains(.physical) || parts.contains(.restore) else { return }
        try withSource(poolMB: 64) { lab in
            try fill(lab, rows: 1...Int(gigabytes * 1e5), padding: 720)
            let tenth: Double? =
                parts.contains(.physical) ? try seconds { try lab.seed(lab.b, [lab.joinAddress]) } : nil
            try lab.a.waitUntilComplete()
            try fill(lab, rows: Int(gigabytes * 1e5) + 1...Int(gigabytes * 1e6), padding: 720)
            if let tenth { try measurePhysical(lab, tenthSeconds: tenth) }
            if parts.contains(.restore) { try measureRestore(lab, folder) }
        }
    }

    private func withSource(poolMB: Int, _ body: (BridgeLab) throws -> Void) throws {
        let lab: BridgeLab = try BridgeLab(
            name: "bench-large-copy", nodes: 1, settings: ["log": ["level = \"info\""]],
            serverOptions: [
                "innodb_buffer_pool_size=\(poolMB)M", "innodb_log_file_size=512M", "innodb_use_native_aio=0",
            ],
            timeouts: GaleraCluster.patient)
        defer { lab.remove() }
        try lab.a.start()
        try lab.agentA.start(.bootstrap)
        try lab.waitUntil(lab.agentA, is: "primary")
        try lab.a.nodes[0].execute(
            "CREATE TABLE shop.t (id INT PRIMARY KEY, mail CHAR(32), token CHAR(32), ref CHAR(32), note BLOB) CHARSET ascii"
        )
        try body(lab)
    }

    /// Adds rows outside the binlog, and builds the three indexes anew. Half of the padding can be compressed.
    private func fill(_ lab: BridgeLab, rows: ClosedRange<Int>, padding: Int = 0) throws {
        progress("writing \(rows.upperBound) rows")
        let session: SQLSession = try lab.a.nodes[0].administrator(readTimeout: nil)
        defer { session.close() }
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        try session.query(
            "ALTER TABLE shop.t DROP KEY IF EXISTS mail, DROP KEY IF EXISTS token, DROP KEY IF EXISTS ref")
        let note: String = padding == 0 ? "NULL" : "CONCAT(RANDOM_BYTES(\(padding / 2)), REPEAT('x', \(padding / 2)))"
        for first in stride(from: rows.lowerBound, through: rows.upperBound, by: 10_000) {
            try session.query(
                "INSERT INTO shop.t SELECT seq, MD5(seq), MD5(seq + 0.1), MD5(seq + 0.2), \(note) "
                    + "FROM shop.seq_\(first)_to_\(min(rows.upperBound, first + 9_999))")
        }
        try session.query("ALTER TABLE shop.t ADD KEY (mail), ADD KEY (token), ADD KEY (ref)")
        try session.query("ANALYZE TABLE shop.t")
        let size: [String?] = try session.query(
            """
            SELECT DATA_LENGTH + INDEX_LENGTH >> 20, ROUND(INDEX_LENGTH / @@innodb_buffer_pool_size, 1) \
            FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shop' AND TABLE_NAME = 't'
            """
        ).rows[0]
        progress("the table has \(size[0] ?? "") MB, and its indexes are \(size[1] ?? "") times the buffer pool")
    }

    private func measureSQL(_ lab: BridgeLab, _ folder: String) throws {
        try lab.b.start()
        try lab.agentB.start(.join(lab.joinAddress))
        try lab.waitUntil(lab.agentB, is: "replica")
        try fill(lab, rows: 1...rows)
        let small: Double = try seconds { try lab.agentB.run("bridge", "reload", "--yes") }
        progress("the copy took \(Int(small)) s")
        lab.agentB.endAgent()
        let (from, to): (String, String) = (Self.login(lab.a.nodes[0]), Self.login(lab.b.nodes[0]))
        let target: SQLSession = try lab.b.nodes[0].administrator(readTimeout: nil)
        defer { target.close() }
        let peers: [Double] = try [
            "mariadb-dump --no-defaults \(from) --single-transaction --databases shop | mariadb --no-defaults \(to)",
            "mydumper \(from) -B shop --rows 50000 --trx-consistency-only -o \(folder)/dump && "
                + "myloader \(to) --enable-binlog --overwrite-tables --queries-per-transaction 10 -d \(folder)/dump",
        ].map { command in
            try target.query("DROP DATABASE shop")
            let time: Double = try seconds {
                let result = try Lab.run("timeout", ["\(peerSeconds)", "sh", "-c", command], expecting: nil)
                guard [0, 124].contains(result.status) else { throw LabError("\(command): \(result.output)") }
            }
            progress("\(command.prefix { $0 != " " }) took \(Int(time)) s")
            // This waits for the last statements of a tool that was stopped.
            try target.query("TRUNCATE shop.t")
            return time
        }
        try lab.agentB.start(.again)
        try fill(lab, rows: rows + 1...rows * 10)
        let large: Double = try seconds { try lab.agentB.run("bridge", "reload", "--yes") }
        guard try lab.b.nodes[0].execute("SELECT MAX(id) FROM shop.t").scalar == "\(rows * 10)" else {
            throw LabError("rows are missing")
        }
        try printFigures(
            [
                ("sql_s", small), ("mariadb_dump_s", peers[0]), ("mydumper_s", peers[1]),
                ("sql_ratio", small / min(peers[0], peers[1])),
                ("sql_ten_times_s", large), ("sql_growth", large / small), ("sql_agents_mb", peakMB(lab.agents)),
            ], json: json)
    }

    private func measurePhysical(_ lab: BridgeLab, tenthSeconds: Double) throws {
        let (source, target): (GaleraNode, GaleraNode) = (lab.a.nodes[0], lab.b.nodes[0])
        try target.wipe()
        let byHand: Double = try seconds {
            let command: String =
                "mariadb-backup --no-defaults --backup --stream=mbstream \(Self.login(source)) --target-dir=\(lab.folder)/none "
                + "2>/dev/null | zstd -1 | zstd -d | mbstream -x -C \(target.data) && "
                + "mariadb-backup --no-defaults --prepare --target-dir=\(target.data) && sync -f \(target.data)"
            try Lab.run("bash", ["-o", "pipefail", "-c", command])
        }
        try target.wipe()
        let seed: Double = try seconds { try lab.seed(lab.b, [lab.joinAddress]) }
        try target.wipe()
        try printFigures(
            [
                ("seed_s", seed), ("by_hand_s", byHand), ("seed_ratio", seed / byHand), ("seed_tenth_s", tenthSeconds),
                ("seed_growth", seed / tenthSeconds), ("seed_agent_mb", peakMB([lab.agentA])),
            ], json: json)
    }

    private func measureRestore(_ lab: BridgeLab, _ folder: String) throws {
        try lab.a.waitUntilComplete()
        try BigTable.fill(lab.a.nodes[0].client(), gigabytes: 0.01, rowBytes: 1_000)
        lab.agentA.endAgent()
        try FileManager.default.createDirectory(atPath: folder + "/store", withIntermediateDirectories: true)
        try Lab.run(
            "sh", ["-c", "printf '[backup]\\ndestination = \"%s\"\\n' \(folder)/store >> \(lab.agentA.configuration)"])
        let backup: Double = try seconds {
            try lab.agentA.start(.again)
            try Lab.eventually("the backup is complete", within: .seconds(3_600), every: .milliseconds(500)) {
                try lab.agentA.status().backup?.lastCopy != nil
            }
        }
        let table: Double = try seconds { try lab.agentA.run("restore", "--table", "shop.big", "--as", "shop.big_old") }
        let whole: Double = try seconds { _ = try lab.agentA.inspectBackup([], within: .seconds(3_600)) { _ in } }
        try printFigures(
            [
                ("backup_s", backup), ("table_restore_s", table), ("whole_restore_s", whole),
                ("restore_ratio", table / whole),
            ], json: json)
    }

    private static func login(_ node: GaleraNode) -> String {
        "--host=\(node.place.host) --port=\(node.port) --user=\(node.login.user) --password=\(node.login.password)"
    }

    func peakMB(_ agents: [LabNode]) -> Double {
        agents.compactMap(\.agentPID).map { ProcessUsage.peakResidentMB($0) }.max() ?? 0
    }

    func seconds(_ body: () throws -> Void) rethrows -> Double {
        let begun: Double = Workload.now
        try body()
        return Workload.now - begun
    }
}
