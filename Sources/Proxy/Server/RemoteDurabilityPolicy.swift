import ClusterCore

/// Who confirms the commits of sessions with `@wolfscale_durability = 'remote'`, and how long they wait.
public struct RemoteDurabilityPolicy: Sendable {
    private let waiter: any RemoteDurabilityWaiter
    private let timeout: Duration

    public init(_ waiter: any RemoteDurabilityWaiter, timeoutMs: Int) {
        self.waiter = waiter
        timeout = .milliseconds(timeoutMs)
    }

    func confirm(_ position: GTIDPosition) async -> RemoteConfirmation {
        await waiter.waitForRemoteSite(toStore: position, timeout: timeout)
    }
}
