import GaleraModel
import Glibc

/// Two actions on a bridge of one layout. The second arrives at each step of the first, in a run of its own.
struct BridgePair: Sendable {
    /// An action at one site.
    struct Half: Hashable, Sendable, CustomStringConvertible {
        let action: BridgeAction
        /// The index of the site.
        let site: Int

        var description: String { "\(action)@\(["a", "b", "c"][site])" }
    }

    let layoutName: String
    let layout: BridgeLayout
    let first: Half
    let second: Half

    /// Such as `two:resync@b:reload@b`.
    var name: String { "\(layoutName):\(first):\(second)" }

    /// Every command, and the faults that affect a whole site. At site `a`, a power cut is the loss of the primary.
    private static let actions: [BridgeAction] =
        BridgeAction.commands
        + [
            .agentRestarted, .agentKilled, .siteKilled, .siteLosesPower, .agentIsolated, .strayWrite,
            .disabledNodeDamaged,
        ].map(BridgeAction.fault)

    static var all: [BridgePair] {
        BridgeLayout.named.flatMap { name, layout in
            let halves: [Half] = actions.flatMap { action in
                layout.model.sizes.indices.map { Half(action: action, site: $0) }
            }.filter { exists($0, in: layout) }
            // Without a delay, the two standby sites differ only in their names.
            return halves.filter { $0.site < 2 || layout.delaySeconds > 0 }.flatMap { first in
                halves.map { BridgePair(layoutName: name, layout: layout, first: first, second: $0) }
            }
        }
    }

    /// The pairs that once found a bug.
    static var regressions: [BridgePair] {
        let names: Set<String> = [
            "two:resync@b:reload@b", "two:resync@b:forcedFailover@b", "two:resync@b:replaceAgent@a",
            "two:resync@b:agentKilled@b", "two:resync@b:disabledNodeDamaged@b",
            "two:drillStart@b:disabledNodeDamaged@b",
            "delayed:reload@b:delayHold@b", "three:forcedFailover@b:forcedFailover@c",
            "witness:siteLosesPower@a:forcedFailover@a",
        ]
        let pairs: [BridgePair] = all.filter { names.contains($0.name) }
        precondition(pairs.count == names.count, "a pair that once found a bug has been renamed")
        return pairs
    }

    private static func exists(_ half: Half, in layout: BridgeLayout) -> Bool {
        switch half.action {
        case .command(let command) where BridgeCommand.delayCommands.contains(command):
            layout.delaySeconds > 0 && half.site == 1
        case .command(.disable), .command(.enable), .fault(.disabledNodeDamaged): layout.model.sizes[half.site] > 1
        case .command, .fault: true
        }
    }

    /// What must have happened at its site for the first action to have something to do.
    var prerequisites: [BridgeAction] {
        switch first.action {
        case .command(.drillEnd): [.command(.drillStart)]
        case .command(.enable): [.command(.disable)]
        case .command(.resume): [.command(.pause)]
        case .command(.delayResume): [.command(.delayHold)]
        case .command(.retry): [.fault(.strayWrite)]
        case .command(.discardOrphans): [.fault(.strayWrite), .command(.retry)]
        case .command, .fault: []
        }
    }

    /// Whether the name matches a shell pattern.
    func matches(_ pattern: String) -> Bool { fnmatch(pattern, name, 0) == 0 }

    /// Spreads the pairs over `count` slices by the FNV-1a hash of their names, so that a new action moves no others.
    func slice(of count: UInt64) -> UInt64 {
        let hash: UInt64 = name.utf8.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 }
        return (hash >> 16) % count + 1
    }
}
