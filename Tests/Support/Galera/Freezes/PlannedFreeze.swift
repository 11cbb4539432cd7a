import ClusterCore

/// One fault of a ``FreezeLab``: a process gets SIGSTOP when an operation has reached a step.
public struct PlannedFreeze: Sendable, CustomStringConvertible {
    public enum Operation: String, CaseIterable, Sendable {
        case logicalBackup, physicalBackup, seed, copy, resync, comparison

        /// Whether a Galera node sends its files.
        public var isPhysical: Bool { self == .physicalBackup || self == .seed }

        var steps: [Step] {
            switch self {
            case .physicalBackup, .seed: [.begun, .requested, .stageStart, .stageFlush, .stageBlockDDL, .stageEnd]
            case .logicalBackup, .copy, .resync: [.begun, .snapshot, .readingMyISAM, .readingInnoDB, .read]
            case .comparison: [.begun, .snapshot, .readingInnoDB, .read]
            }
        }
    }

    /// What the primary site's nodes show of an operation.
    public enum Step: String, Sendable {
        case begun
        case snapshot, readingMyISAM, readingInnoDB, read
        /// `garbd` has joined, or a node has become the donor.
        case requested
        case stageStart, stageFlush, stageBlockDDL, stageEnd
    }

    public enum Victim: String, CaseIterable, Sendable {
        case primaryAgent
        /// The standby site's agent, or the command that receives a seed.
        case receiver
    }

    public let operation: Operation
    public let step: Step
    public let victim: Victim
    /// The process stays frozen for this time, and then until the application has run its DDL.
    let length: Duration
    var outageAfterwards: StandbyOutage?

    private static let freezesPerOutage: Int = 8

    public init(_ operation: Operation, at step: Step, victim: Victim = .primaryAgent, for length: Duration) {
        self.operation = operation
        self.step = step
        self.victim = victim
        self.length = length
    }

    public var description: String {
        "\(operation) at \(step), \(victim) frozen for \(length.components.seconds) s"
    }

    /// Each combination of an operation, a step and a victim comes once before any comes again.
    public static func plan(_ count: Int, of operations: [Operation], seed: UInt64) -> [PlannedFreeze] {
        var generator: SplitMix64 = SplitMix64(seed: seed)
        var plan: [PlannedFreeze] = []
        while plan.count < count, !operations.isEmpty {
            var deck: [PlannedFreeze] = []
            for operation in operations {
                for step in operation.steps {
                    for victim in Victim.allCases {
                        // Some freezes outlast the time after which the server gives the agent up.
                        let seconds: UInt64 = generator.below(12) == 0 ? 35 : 1 + generator.below(3)
                        deck.append(PlannedFreeze(operation, at: step, victim: victim, for: .seconds(seconds)))
                    }
                }
            }
            plan += deck.shuffled(using: &generator)
        }
        let outages: [StandbyOutage] = StandbyOutage.allCases.shuffled(using: &generator)
        for (turn, index) in stride(from: freezesPerOutage - 1, to: plan.count, by: freezesPerOutage).enumerated() {
            plan[index].outageAfterwards = outages[turn % outages.count]
        }
        return Array(plan.prefix(count))
    }
}
