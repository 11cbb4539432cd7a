import ArgumentParser
import Foundation
import LabSupport
import MariaDBClient

struct RestoreBenchmark: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bench-restore", abstract: "A large table comes back from a backup, beside the live one.",
        discussion: """
            unpack_s is the time that the copy alone needs to be unpacked and prepared. insert_s is the time that the cluster needs to \
            take these rows from INSERT … SELECT.
            """)

    @Option(help: "How much data, in GB.") var gigabytes = 1.0
    @Option(help: "How many hosts. They all share this machine.") var nodes = 1
    @Flag(help: "One JSON object a line.") var json = false

    func run() throws {
        let store = try Lab.makeFolder("bench-backups")
        defer { try? FileManager.default.removeItem(atPath: store) }
        let settings = LabCluster.patientProxied.merging([
            "backup": ["destination = \"\(store)\"", "check_days = 0"],
            "database": [#"server_options = ["innodb_buffer_pool_size=3G", "innodb_log_file_size=1G"]"#],
        ]) { $1 }
        let cluster = try LabCluster(name: "bench-restore", settings: settings)
        defer { cluster.remove() }
        try cluster.start(nodes)
        let leader = try cluster.leader()
        let client = try leader.client(readTimeout: .seconds(600))
        func seconds(_ work: () throws -> Void) throws -> Double { try ContinuousClock().measure(work) / .seconds(1) }
        let insert = try seconds { try BigTable.fill(client, gigabytes: gigabytes, rowBytes: 1_000) }
        try cluster.waitUntilApplied(within: .seconds(1_800))
        try cluster.command(leader, ["backup", "now"])
        let unpack = try seconds { try cluster.command(leader, ["restore", "--data-dir", cluster.folder + "/alone"]) }
        let restore = try seconds { try cluster.command(leader, ["restore", "--table", "shop.big", "--as", "old"]) }
        let sums = try client.query("CHECKSUM TABLE big, old").rows.map { $0[1] }
        guard sums[0] == sums[1] else { throw LabError("the restored table differs") }
        try printFigures(
            [("restore_s", restore), ("unpack_s", unpack), ("insert_s", insert), ("ratio", restore / unpack)],
            json: json)
    }
}
