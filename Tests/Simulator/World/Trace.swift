import ClusterCore
import ReplicatedLog

/// Prints the events of a run while it is replayed.
struct Trace {
    func note(_ time: UInt64, _ node: Int, _ text: String) {
        print("\(time / 1_000) us  node \(node + 1)  \(text)")
    }

    func event(_ time: UInt64, _ node: Int, _ event: RaftInput) {
        if case .tick = event { return }
        note(time, node, "\(event)")
    }

    func output(_ time: UInt64, _ node: Int, _ output: ReplicatedLog.Output) {
        for outbound in output.messages { note(time, node, "  to \(outbound.to): \(outbound.message)") }
        if let lsn = output.committed { note(time, node, "  committed \(lsn)") }
        for notice in output.notices { note(time, node, "  \(notice)") }
    }
}
