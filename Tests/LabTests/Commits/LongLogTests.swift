import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Memory stays bounded whatever the length of the log, and of what a member has missed of it.
    @Suite struct LongLogTests {
        /// Megabytes that do not compress; as many others go with them that do. `WOLFSCALE_LAB_LOG_MB=5888` for a
        /// backlog of 10 GB.
        static let megabytes = Int(ProcessInfo.processInfo.environment["WOLFSCALE_LAB_LOG_MB"] ?? "") ?? 192
        static let transactionMegabytes = 4

        @Test func aLongLogPassesWithLittleMemory() throws {
            let settings = LabCluster.patientElections.merging(
                ["wal": ["max_size_mb = \(Self.megabytes * 2 + 1024)"]]
            ) { $1 }
            try LabTests.withCluster("long-log", settings: settings) { cluster in
                try cluster.leader().client().query("CREATE TABLE log (id INT PRIMARY KEY, b LONGBLOB)")
                try write(cluster, from: 0, megabytes: Self.megabytes / 8)
                // The rest finds one of them away: it comes back to a backlog.
                let late = try #require(try cluster.followers().first)
                late.endAgent()
                let backlog = Self.megabytes * 7 / 8
                try write(cluster, from: Self.megabytes, megabytes: backlog)
                let time = try ContinuousClock().measure {
                    try late.start(.again)
                    try cluster.waitUntilComplete(within: .seconds(3_600))
                    try cluster.waitUntilApplied(within: .seconds(900))
                }
                print("\(late.id) has caught up with \(2 * backlog) MB after \(time)")
                for node in cluster.nodes {
                    let peak = ProcessUsage.peakResidentMB(try #require(node.agentPID))
                    let log = try logBytes(node) >> 20
                    print("\(node.id): at most \(Int(peak)) MB resident, its log has \(log) MB")
                    #expect(peak < 150)
                    #expect(log >= Self.megabytes * 9 / 10)
                }
                try cluster.requireEqual()
            }
        }

        @Test func aNewMemberBeginsWithTheDataWhenTheLogIsMuchLonger() throws {
            let settings = LabCluster.patientElections.merging(["link": ["compression = \"none\""]]) { $1 }
            try LabTests.withCluster("copy-or-log", nodes: 1, settings: settings) { cluster in
                let client = try cluster.leader().client()
                try client.query("CREATE TABLE log (id INT PRIMARY KEY, b LONGBLOB)")
                try client.query("CREATE TABLE kept (id INT PRIMARY KEY)")
                try client.query("INSERT INTO kept SELECT seq FROM seq_1_to_1000")
                try write(cluster, from: 0, megabytes: 480, withCompressibleRows: false)
                try client.query("TRUNCATE TABLE log")
                // The log flows until the copy begins. Over loopback all of it may have come by then.
                let port = try FreePort.take()
                let new = try cluster.addNode(more: ["node": ["advertise_address = \"127.0.0.1:\(port)\""]])
                let relay = try TCPRelay(
                    to: ("127.0.0.1", new.peerPort), port: port, line: Line(bytesPerSecond: 5 << 20))
                defer { relay.close() }
                let time = try ContinuousClock().measure {
                    try new.start(.join(cluster.nodes[0].address))
                    try cluster.waitUntilComplete()
                }
                print("\(new.id) joined within \(time)")
                #expect(cluster.tail(new, lines: .max).contains("beginning with a copy of the data"))
                let (short, long) = try (logBytes(new), logBytes(cluster.nodes[0]))
                #expect(short < long / 2, "it does not fetch the old part of the log")
                try cluster.requireEqual()
                // Only new members choose.
                new.endAgent()
                let server = new.databasePID
                try new.start(.again)
                try client.query("INSERT INTO kept VALUES (0)")
                try cluster.waitUntilComplete()
                #expect(new.databasePID == server || server == nil)
                #expect(cluster.tail(new, lines: .max).components(separatedBy: "beginning with a copy").count == 2)
                try cluster.requireEqual()
            }
        }

        private func logBytes(_ node: LabNode) throws -> Int {
            let folder = node.dataDirectory + "/wal"
            return try FileManager.default.contentsOfDirectory(atPath: folder).reduce(0) { sum, name in
                let size = try FileManager.default.attributesOfItem(atPath: "\(folder)/\(name)")[.size]
                return sum + (size as? Int ?? 0)
            }
        }

        /// Keeps what the servers hold small: the log alone is to grow.
        private func write(_ cluster: LabCluster, from first: Int, megabytes: Int, withCompressibleRows: Bool = true)
            throws
        {
            let client = try cluster.leader().client(readTimeout: .seconds(300))
            var random = SystemRandomNumberGenerator()
            let noise = (0..<(1 << 17)).flatMap { _ in withUnsafeBytes(of: random.next(), Array.init) }
            let rows = Self.transactionMegabytes
            let values = (1...rows).map { "(? + \($0), ?)" }.joined(separator: ",")
            for (index, id) in stride(from: first, to: first + megabytes, by: rows).enumerated() {
                let row: [SQLValue] = [.int64(Int64(id)), .bytes(noise)]
                try client.execute("INSERT INTO log VALUES \(values)", (0..<rows).flatMap { _ in row })
                // What compresses a hundredfold is a trap of its own: little on the disk, much in the memory.
                if withCompressibleRows {
                    try client.query(
                        "REPLACE INTO log SELECT -seq, REPEAT(RANDOM_BYTES(1000), 1000) FROM seq_1_to_\(rows)")
                }
                guard index % 64 == 63 else { continue }
                try client.query("TRUNCATE TABLE log")
                for node in cluster.nodes where node.databasePID != nil {
                    let session = try node.administrator()
                    try session.query("FLUSH BINARY LOGS")
                    let files = try session.query("SHOW BINARY LOGS").rows.compactMap(\.[0])
                    if let newest = files.last { try session.query("PURGE BINARY LOGS TO '\(newest)'") }
                }
            }
        }
    }
}
