import ArgumentParser
import Foundation
import LabSupport

struct SitesBenchmark: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bench-sites",
        abstract: "Two sites of three hosts, 80 ms apart, under write load: planned moves, then disasters. Needs root.")

    @Option(help: "How many planned moves.") var moves = 10
    @Option(help: "How often the primary site is lost, and comes back.") var disasters = 10
    @Flag(help: "A witness decides, instead of `wolfscale recover`.") var witness = false

    func run() throws {
        let wan = try PacketWAN(.wan(roundTrip: .milliseconds(80), megabits: 100, lossPercent: 0), sites: 3)
        defer { wan.remove() }
        let cluster = try LabCluster(name: "bench-sites", tls: true)
        defer { cluster.remove() }
        let lab = try SiteLab(cluster, witness: witness, wan: wan)
        let workload = Workload(cluster: cluster, clients: 3, restMicroseconds: 20_000)
        workload.start()
        defer { workload.stop() }
        func writeSome(_ count: Int) throws {
            let before = workload.acknowledgedCount
            try Lab.eventually("writes go on") { workload.acknowledgedCount > before + count }
        }
        var (primary, standby, missing) = ("east", "west", 0)
        for round in 0..<moves + disasters {
            let isPlanned = round < moves
            try writeSome(100)
            if witness { try lab.waitUntilTakesOverByItself(standby) }
            let mark = Workload.now
            if !isPlanned { lab.burn(primary) }
            if isPlanned {
                try cluster.command(lab.hosts(standby)[2], ["switchover", "--site", standby])
            } else if !witness {
                _ = try Lab.eventually("the other site counts as silent") {
                    try cluster.command(lab.hosts(standby)[2], ["recover", "--site", standby, "--yes"])
                }
            }
            try lab.requireVoters(at: standby)
            let voting = Workload.now - mark
            try writeSome(20)
            let verdict = try workload.check(cluster.leader())
            guard verdict.phantom.isEmpty, verdict.balanceError == 0, !isPlanned || verdict.isClean else {
                throw LabError("\(verdict)")
            }
            try printJSON([
                "planned": isPlanned, "pause_s": workload.longestGap(since: mark).rounded(2),
                "three_voters_s": voting.rounded(2), "missing": verdict.lost.count - missing,
            ])
            missing = verdict.lost.count
            if !isPlanned { try lab.bringBack(primary) }
            swap(&primary, &standby)
        }
        workload.stop()
        if witness { cluster.nodes[6].endAgent(SIGTERM) }
        try cluster.requireEqual()
    }
}
