import ClusterCore

/// One wrong row that the saboteur leaves at a standby site. Each act has a table of its own, which identifies it.
public struct SabotageAct: Sendable, CustomStringConvertible {
    public enum Damage: String, CaseIterable, Sendable {
        case dropped, altered, undeleted, incrementedTwice
        /// A second copy of a row in a table without a key.
        case duplicated
    }

    /// When the rows are damaged.
    public enum Moment: String, CaseIterable, Sendable {
        /// After the nodes have applied the change, and before the agent can read it back.
        case arrival
        /// While one node is stopped.
        case stoppedNode
        /// While all nodes are stopped.
        case stoppedSite
        /// In a seeded data directory, before its first start.
        case seed
    }

    public let number: Int
    public let damage: Damage
    public let moment: Moment
    /// The index of the standby node whose row is damaged; nil for all nodes.
    public let node: Int?

    static let nodeCount: Int = 3
    private static let actsPerRoundMax: Int = 8
    /// The moments that take longer come less often.
    private static let mix: [Moment] = [.arrival, .arrival, .arrival, .stoppedNode, .stoppedNode, .stoppedSite, .seed]

    /// Divides `count` acts into rounds. The acts of a round happen together, and the first rounds have each moment once.
    public static func plan(_ count: Int, at moments: [Moment], seed: UInt64) -> [[SabotageAct]] {
        var generator: SplitMix64 = SplitMix64(seed: seed)
        let size: Int = min(actsPerRoundMax, (count + moments.count - 1) / moments.count)
        var upcoming: [Moment] = moments
        var damages: [Damage] = []
        return stride(from: 1, through: count, by: size).map { first in
            if upcoming.isEmpty { upcoming = mix.filter(moments.contains).shuffled(using: &generator) }
            let moment: Moment = upcoming.removeFirst()
            let stopped: Int = Int.random(in: 0..<nodeCount, using: &generator)
            return (first...min(count, first + size - 1)).map { number in
                if damages.isEmpty { damages = Damage.allCases.shuffled(using: &generator) }
                let any: Int? = generator.below(3) == 0 ? nil : Int.random(in: 0..<nodeCount, using: &generator)
                let node: Int? =
                    switch moment {
                    case .arrival, .stoppedSite: any
                    case .stoppedNode: stopped
                    case .seed: nil
                    }
                return SabotageAct(number: number, damage: damages.removeFirst(), moment: moment, node: node)
            }
        }
    }

    var table: String { "\(LabNode.schema).act_\(number)" }
    public var kind: String { "\(moment.rawValue) \(damage.rawValue)" }
    public var description: String { "\(table): \(kind) on \(node.map { "b\($0 + 1)" } ?? "all nodes")" }

    var setup: [String] {
        [
            "CREATE TABLE \(table) (id INT \(damage == .duplicated ? "" : "PRIMARY KEY"), n INT, note VARCHAR(20))",
            "INSERT INTO \(table) VALUES (1, 0, 'first'), (2, 0, 'second'), (3, 0, 'third')",
        ]
    }

    /// What the application does at the primary site.
    var change: String {
        switch damage {
        case .dropped, .duplicated: "INSERT INTO \(table) VALUES (4, 0, 'new')"
        case .altered: "UPDATE \(table) SET note = 'changed' WHERE id = 2"
        case .undeleted: "DELETE FROM \(table) WHERE id = 2"
        case .incrementedTwice: "UPDATE \(table) SET n = n + 1 WHERE id = 2"
        }
    }

    /// What the saboteur does to the result of ``change``.
    var sabotage: String {
        switch damage {
        case .dropped: "DELETE FROM \(table) WHERE id = 4"
        case .altered: "UPDATE \(table) SET note = 'Changed' WHERE id = 2"
        case .undeleted: "INSERT INTO \(table) VALUES (2, 0, 'second')"
        case .duplicated, .incrementedTwice: change
        }
    }

    var rowsQuery: String { "SELECT * FROM \(table) ORDER BY id" }

    func hits(nodeAt index: Int) -> Bool { node == nil || node == index }
}
