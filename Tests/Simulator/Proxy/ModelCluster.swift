import ClusterCore
import NIOCore
import Proxy

/// Rows that one transaction writes.
struct ModelWrite {
    var key: Int
    /// Never written by two statements, so that one that is done twice is found out.
    var value: Int
}

/// What all databases of the simulated cluster agree on: the transactions in their order. The GTID of the first one is 0-1-1.
final class ModelCluster {
    private(set) var log: [[ModelWrite]] = []
    private var written: Set<Int> = []
    var lastNumber = 0
    /// What broke the proxy's promises; the first is the one that counts.
    private(set) var violation: String?

    func violated(_ text: @autoclosure () -> String) { if violation == nil { violation = text() } }

    /// - Returns: the number of the transaction's GTID.
    func commit(_ writes: [ModelWrite]) -> Int {
        for write in writes where !written.insert(write.value).inserted {
            violated("a statement was done twice: it wrote \(write.value) to row \(write.key)")
        }
        log.append(writes)
        return log.count
    }
}

/// One simulated database server.
final class ModelServer {
    let address: BackendAddress
    let cluster: ModelCluster
    var isUp = true
    /// `read_only`: refuses everybody's writes.
    var isReadOnly = true
    private(set) var applied = 0
    private(set) var values: [Int: Int] = [:]
    var connections: [ModelConnection] = []
    var lastThreadID: UInt32 = 0

    init(_ number: Int, _ cluster: ModelCluster) {
        address = .tcp(host: "10.0.0.\(number)", port: 3306)
        self.cluster = cluster
    }

    func apply(upTo number: Int) {
        while applied < min(number, cluster.log.count) {
            for write in cluster.log[applied] { values[write.key] = write.value }
            applied += 1
        }
    }

    /// Ends all connections; `isPolite` servers say so first.
    func disconnect(isPolite: Bool) {
        let all = connections
        connections = []
        for connection in all { connection.end(isPolite: isPolite) }
    }

    /// The host is gone. A commit that waited for its quorum may have got it or not; nobody is told.
    func crash(survives: () -> Bool) {
        isUp = false
        for connection in connections where connection.isCommitting && survives() { connection.commitUnheard() }
        disconnect(isPolite: false)
    }
}
