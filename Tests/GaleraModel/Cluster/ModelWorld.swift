import ClusterCore
import ControlPlaneSupport
import MariaDBWire
import Platform
import WANLink

/// What all hosts of a model share: time, chance, the log, and the addresses at which replica channels connect.
@NodeLoop
package final class ModelWorld {
    package let clock: VirtualClock
    package let transcript: Transcript
    package var chance: SplitMix64
    var binlogSources: [PeerAddress: any ModelBinlogSource] = [:]

    package init(_ clock: VirtualClock, seed: UInt64 = 1, isTracing: Bool = false) {
        self.clock = clock
        transcript = Transcript(clock, isPrinting: isTracing)
        chance = SplitMix64(seed: seed)
    }

    package func happens(percent: UInt64) -> Bool { chance.below(100) < percent }
    package func pick<Element>(_ elements: [Element]) -> Element { elements[Int(chance.below(UInt64(elements.count)))] }

    package func duration(upTo limit: Duration) -> Duration {
        .microseconds(1 + chance.below(UInt64(limit / .microseconds(1))))
    }

    /// The speed of a host's clock, which is up to 2% off.
    func clockRatePerMille() -> UInt64 { 980 + chance.below(41) }
}

/// A server from which a ``ModelChannel`` can replicate.
@NodeLoop
protocol ModelBinlogSource: AnyObject {
    /// Starts sending the transactions after `position`. Returns false if the connection or the login is refused.
    func accept(_ replica: ModelReplicaSession, as login: MariaDBCredentials, at position: GTIDPosition) -> Bool
}
