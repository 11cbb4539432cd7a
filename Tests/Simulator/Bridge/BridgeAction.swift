import GaleraModel
import Platform

/// The vocabulary of the bridge's simulation and of its test of pairs: all that an administrator does, and all that
/// goes wrong. ``BridgeScenario/perform(_:at:)`` carries an action out.
enum BridgeAction: Hashable, Sendable, CustomStringConvertible {
    case command(BridgeCommand)
    case fault(BridgeFault)

    static let commands: [BridgeAction] = BridgeCommand.allCases.filter { $0 != .acceptOrphans }.map(command)
    static let faults: [BridgeAction] = BridgeFault.allCases.map(fault)

    var description: String {
        switch self {
        case .command(let command): "\(command)"
        case .fault(let fault): "\(fault)"
        }
    }
}

/// The commands that change a site, or read from one that may be changing.
enum BridgeCommand: CaseIterable {
    case switchover, forcedFailover, reload, resync, adopt, cancel, retry, discardOrphans, replaceAgent
    case drillStart, drillEnd, disable, enable, pause, resume
    case delayHold, delayForward, delaySuspend, delayResume
    /// The model has no SQL, so a verification ends once it is admitted, and a backup once it has chosen its node.
    case verify, backup
    /// Only a repair issues it. Anywhere else it would make the sites differ on purpose.
    case acceptOrphans

    static let delayCommands: [BridgeCommand] = [.delayHold, .delayForward, .delaySuspend, .delayResume]
}

/// Where an action happens, and for how long if it is a fault or a drill.
@NodeLoop
struct BridgeTarget {
    let site: ModelSite
    var node: ModelGaleraNode
    var agent: ModelAgent
    var duration: Duration

    /// A site's agent, and its first node, which the agent prefers.
    init(_ site: ModelSite, for duration: Duration = .seconds(3_600)) {
        self.site = site
        self.duration = duration
        node = site.nodes[0]
        agent = site
    }

    /// A target that the seed picks.
    init(anywhereIn bridge: ModelBridge) {
        let world: ModelWorld = bridge.world
        site = world.pick(bridge.sites)
        node = (world.happens(percent: 50) ? site.nodeInUse : nil) ?? world.pick(site.nodes)
        agent = world.pick(bridge.agents)
        duration = world.duration(upTo: world.pick([.seconds(1), .seconds(6), .seconds(18)]))
    }
}
