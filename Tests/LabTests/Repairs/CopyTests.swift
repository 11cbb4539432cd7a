import ClusterCore
import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Copies of a database that are cut off, lose their donor, or run out of room.
    @Suite struct CopyTests {
        private enum Cut: CaseIterable { case donorAgent, receiverAgent, receiverHost, copyProgram }

        /// `WOLFSCALE_COPY_CUTS=20` for a longer run.
        private static let cuts = ProcessInfo.processInfo.environment["WOLFSCALE_COPY_CUTS"].flatMap(Int.init) ?? 4

        @Test func aCopyThatIsCutBeginsAgainAndNothingHalfCopiedServes() throws {
            try LabTests.withCluster("cut-copies") { cluster in
                let rows = 60_000
                try fill(cluster, rows: rows)
                let seed = UInt64.random(in: 0 ... .max)
                Lab.tell("seed \(seed)")
                var generator = SplitMix64(seed: seed)
                for round in 0..<Self.cuts {
                    let cut = Cut.allCases[round % Cut.allCases.count]
                    let followers = try cluster.followers().shuffled(using: &generator)
                    let (receiver, donor) = (followers[0], followers[1])
                    // So slow that a copy is not over before somebody looks at it.
                    try cluster.command(
                        try cluster.leader(),
                        ["rebuild", receiver.id, "--from", donor.id, "--rate", "10", "--no-wait", "--yes"])
                    try Lab.eventually("\(receiver.id) is being rebuilt") {
                        try receiver.status().database.state == "rebuilding"
                    }
                    let delay = Duration.milliseconds(Int.random(in: 0..<2_500, using: &generator))
                    usleep(useconds_t(delay / .microseconds(1)))
                    print("round \(round + 1): \(cut) of \(donor.id) → \(receiver.id) after \(delay)")
                    try inflict(cut, donor: donor, receiver: receiver)
                    try Lab.eventually("\(receiver.id) is whole again", within: .seconds(300), every: .milliseconds(50))
                    {
                        if let count = servedRows(receiver), count != rows {
                            Issue.record("\(receiver.id) serves \(count) of \(rows) rows")
                        }
                        return try receiver.status().database.state == "replica"
                    }
                    try cluster.waitUntilComplete()
                    try cluster.requireEqual()
                }
            }
        }

        private func fill(_ cluster: LabCluster, rows: Int) throws {
            let client = try cluster.leader().client()
            try client.query("CREATE TABLE big (id INT PRIMARY KEY, v VARBINARY(1000))")
            try client.query("INSERT INTO big SELECT seq, RANDOM_BYTES(1000) FROM seq_1_to_\(rows)")
            try cluster.waitUntilApplied()
        }

        private func inflict(_ cut: Cut, donor: LabNode, receiver: LabNode) throws {
            switch cut {
            case .donorAgent:
                donor.endAgent(SIGKILL)
                try donor.start(.again)
            case .receiverAgent:
                receiver.endAgent(SIGKILL)
                try receiver.start(.again)
            case .receiverHost:
                receiver.endAgent(SIGKILL)
                receiver.signalDatabase(SIGKILL)
                try receiver.start(.again)
            case .copyProgram:
                // It may have ended already.
                try Lab.run(
                    "pkill", ["-9", "-f", "mariadb-backup --defaults-file=\(donor.dataDirectory)"], expecting: nil)
            }
        }

        /// Nil while the database takes no clients.
        private func servedRows(_ node: LabNode) -> Int? {
            do {
                let client = try node.client(readTimeout: .seconds(5), connectTimeout: .seconds(5))
                return try client.query("SELECT COUNT(*) FROM big").scalar.flatMap { Int($0) }
            } catch { return nil }
        }

        @Test(.needs(.mounts))
        func aFullDiskIsNamedAndTheDatabaseStaysUntilThereIsRoom() throws {
            try LabTests.withCluster("full-copy", nodes: 0) { cluster in
                for _ in 1...3 { try cluster.addNode() }
                let receiver = cluster.nodes[2]
                let folder = receiver.dataDirectory
                try FileManager.default.createDirectory(
                    atPath: folder, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
                try Lab.run("mount", ["-t", "tmpfs", "-o", "size=1500m,mode=0700", "tmpfs", folder])
                defer {
                    // Its process number is on that disk.
                    receiver.endAgent(SIGKILL)
                    receiver.signalDatabase(SIGKILL)
                    _ = try? Lab.run("umount", ["-l", folder], expecting: nil)
                }
                try cluster.start(3)
                try fill(cluster, rows: 1_000)

                let filler = folder + "/filler"
                let script =
                    "fallocate -l $(( $(df --output=avail -B1 '\(folder)' | tail -1) - 200000000 )) '\(filler)'"
                try Lab.run("bash", ["-c", script])
                let refusal = try cluster.command(cluster.nodes[0], ["rebuild", receiver.id, "--yes"], expecting: 1)
                #expect(refusal.contains("make room"), "\(refusal)")
                // It keeps its old database.
                try cluster.waitUntilComplete()
                try FileManager.default.removeItem(atPath: filler)
                try cluster.command(cluster.nodes[0], ["rebuild", receiver.id, "--yes"])
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }
    }
}
