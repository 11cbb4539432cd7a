import ClusterCore

/// One step of a ``BridgeCommandLab``. Its site depends on the roles that the sites have when it starts.
public struct PlannedCommand: Sendable, CustomStringConvertible {
    public enum Kind: String, CaseIterable, Sendable {
        case switchover, forcedFailover
        case reload, resync, retry, disable, enable
        case drillStart, drillEnd, pause, resume
        case verify, backup, restore
        case delayHold, delayForward, delaySuspend, delayResume
        case agentRestart, agentReplacement

        var stopsAgent: Bool { [.forcedFailover, .agentRestart, .agentReplacement].contains(self) }
        var isAboutDelay: Bool { [.delayHold, .delayForward, .delaySuspend, .delayResume].contains(self) }

        /// The command that ends the state which this one begins.
        var counterpart: Kind? {
            switch self {
            case .disable: .enable
            case .drillStart: .drillEnd
            case .pause: .resume
            case .delayHold, .delayForward, .delaySuspend: .delayResume
            case .switchover, .forcedFailover, .reload, .resync, .retry, .enable, .drillEnd, .resume, .verify, .backup,
                .restore, .delayResume, .agentRestart, .agentReplacement:
                nil
            }
        }
    }

    public let number: Int
    public let kind: Kind
    /// How long after the start of the previous command this one starts. Nil if it waits for all earlier ones to end.
    let overlap: Duration?
    /// Whether no other command runs until this one has ended.
    let isAlone: Bool
    /// Whether the command goes to a site that it suits, such as a standby site for a reload. Otherwise any site gets it.
    let isAimed: Bool
    /// Seeds the command's other choices.
    let seed: UInt64

    public var description: String {
        "\(number) \(kind)" + (isAimed ? "" : ", at any site")
            + (overlap.map { ", \(Int($0 / .milliseconds(1))) ms after the previous one has started" } ?? "")
    }

    /// The commands between two check points.
    private static let roundLength: Int = 10
    /// A command meets the previous one's request, its first steps, or any step. A reload takes about six seconds.
    private static let overlapsMaxMS: [UInt64] = [200, 1_500, 6_000]
    /// These come more often, because they run long enough to meet others, or are often refused.
    private static let frequent: [Kind] = [.switchover, .switchover, .reload, .resync, .drillStart, .drillStart]

    /// The rounds of a run. A longer run of the same seed begins with the same commands.
    public static func plan(_ count: Int, seed: UInt64) -> [[PlannedCommand]] {
        var generator: SplitMix64 = SplitMix64(seed: seed)
        var deck: [Kind] = []
        var rounds: [[PlannedCommand]] = []
        for index in 0..<count {
            if deck.isEmpty { deck = shuffledDeck(using: &generator) }
            let isFirst: Bool = index.isMultiple(of: roundLength)
            if isFirst { rounds.append([]) }
            let kind: Kind = deck.removeFirst()
            let isAlone: Bool = kind == .resync && generator.below(3) == 0
            let waits: Bool = isFirst || isAlone || rounds.last?.last?.isAlone == true || generator.below(4) == 0
            let overlap: Duration = .milliseconds(generator.below(overlapsMaxMS[Int(generator.below(3))]))
            let command: PlannedCommand = PlannedCommand(
                number: index + 1, kind: kind, overlap: waits ? nil : overlap, isAlone: isAlone,
                isAimed: generator.below(6) > 0, seed: generator.next())
            rounds[rounds.count - 1].append(command)
        }
        return rounds
    }

    /// Has every kind. A counterpart comes a few commands after the one that it ends, or it would rarely have work to do.
    private static func shuffledDeck(using generator: inout SplitMix64) -> [Kind] {
        let counterparts: [Kind] = Kind.allCases.compactMap(\.counterpart)
        var deck: [Kind] = (Kind.allCases.filter { !counterparts.contains($0) } + frequent).shuffled(using: &generator)
        var ended: Set<Kind> = []
        for index in deck.indices.reversed() {
            guard let counterpart = deck[index].counterpart,
                ended.insert(counterpart).inserted || generator.below(2) == 0
            else { continue }
            deck.insert(counterpart, at: min(deck.count, index + 1 + Int(generator.below(4))))
        }
        return deck
    }
}
