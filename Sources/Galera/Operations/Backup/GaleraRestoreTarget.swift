import ClusterCore
import Config
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Probes
import Reconciler
import WANLink

/// An empty Galera cluster without an agent, into which `wolfscale restore` copies a restored server. Blocks.
package struct GaleraRestoreTarget {
    private let nodes: [SQLConfiguration]
    private let serviceAccounts: [String]
    private let clock: any NodeClock

    /// Where the GTIDs of a restored cluster continue: at the time in microseconds. No earlier history has come that far,
    /// not even that of another restore, so a site that still has one never seems to have the new one.
    static func firstSequence(after last: UInt64, at date: Date) -> UInt64 {
        let now: UInt64 = UInt64(max(0, date.timeIntervalSince1970) * 1e6)
        return now > last ? now : last + 1_000_000_000
    }

    /// Throws unless all nodes are synced, and have no data except that of an interrupted restore.
    package init(_ configuration: Configuration, clock: any NodeClock) throws {
        self.clock = clock
        let cluster = try GaleraNodeSessions(configuration)
        defer { cluster.close() }
        let failures = cluster.failures.map { "\($0.address): \($0.error)" } + cluster.unreachableMembers
        guard failures.isEmpty, let first = cluster.nodes.first else {
            throw CLIError(
                "a restore needs all Galera nodes: \(failures.joined(separator: "; ")). Start them, and run `wolfscale bridge prepare`"
            )
        }
        do { for node in cluster.nodes { try AccountPrivileges.require(.receive, node.session) } } catch {
            throw CLIError("\(error)")
        }
        let states = try cluster.nodes.map { try GaleraProbe.observe($0.session, channel: ChannelSource.bridgeChannel) }
        for (node, seen) in zip(cluster.nodes, states)
        where !GaleraNodeAssessment(seen, expected: nil).verdict.isSynced || seen.stateID != states[0].stateID {
            throw CLIError("\(node.name) is not a synced node of this site's cluster; see `wolfscale validate`")
        }
        if try !IncompleteReloadMarker.isUnfinished(first.session), let schema = try Self.schemaInUse(first.session) {
            throw CLIError(
                "the Galera cluster at \(first.name) has data in `\(schema)`, and restore never overwrites any. Use an empty cluster, "
                    + "or restore beside the present data with --table or --schema")
        }
        nodes = cluster.nodes.map(\.login)
        serviceAccounts = configuration.galera.serviceAccounts
    }

    private static func schemaInUse(_ session: SQLSession) throws(SQLError) -> String? {
        try session.query(
            """
            SELECT TABLE_SCHEMA FROM information_schema.TABLES UNION SELECT ROUTINE_SCHEMA FROM information_schema.ROUTINES \
            UNION SELECT EVENT_SCHEMA FROM information_schema.EVENTS
            """
        ).rows.compactMap { $0[0] }.first { !SystemSchemasAndAccounts.isDatabase($0) }
    }

    /// - Parameters:
    ///   - disabledEvents: The scheduled events that stay off; nil leaves all off.
    ///   - progress: Called with the size of the rows that were written so far.
    /// - Returns: Messages about objects in which the cluster differs from the backup.
    package func load(from server: SQLConfiguration, disabledEvents: [String]?, progress: (UInt64) -> Void) throws
        -> [String]
    {
        let reader = try SiteCopyReader(server)
        let session = try SQLSession(nodes[0])
        defer { session.close() }
        try session.query(DataCopySessionSettings.statement)
        try session.commit(.createReloadTable)
        let seen = try GaleraProbe.observeInSync(session, channel: ChannelSource.bridgeChannel)
        let last = (reader.position.gtids + seen.binlogPosition.gtids).map(\.sequence).max() ?? 0
        try session.commit(.setReloadMarker, as: Self.firstSequence(after: last, at: clock.date))

        let writer = try SiteCopyWriter(to: nodes[0], of: nodes, serviceAccounts: serviceAccounts)
        defer { writer.close() }
        try reader.run { frame in
            try writer.write(frame)
            progress(writer.progress.writtenBytes)
        }
        let failures: [String] = try Self.finish(session, disabledEvents: disabledEvents)
        // The nodes may not sync at each commit. (I20)
        for node in nodes { try Self.sync(node) }
        let own: [String] = writer.progress.serviceAccounts.map { "account \($0)" }
        let extra: [String] = try AccountsKeptOnReload.read(session).filter { !own.contains($0) }
        let kept: [String] =
            own.map { "kept with this site's password and privileges: \($0)" }
            + extra.map { "kept, although the backup lacks it: \($0)" }
        return (writer.progress.leftOut + failures).map { "not restored: \($0)" } + kept
    }

    /// Reads all of a restored server as ``load(from:disabledEvents:progress:)`` does, and writes nothing.
    ///
    /// - Returns: Messages about what a restore would leave out.
    package static func rehearse(from server: SQLConfiguration) throws -> [String] {
        let reader: SiteCopyReader = try SiteCopyReader(server)
        try reader.run { _ in }
        return reader.notes
    }

    private static func sync(_ node: SQLConfiguration) throws(SQLError) {
        let session = try SQLSession(node)
        defer { session.close() }
        _ = try GaleraProbe.observeInSync(session, channel: ChannelSource.bridgeChannel)
        try RedoLogProbe.awaitSync(session)
    }

    /// Keeps a new bridge from starting on a part of the data. A cluster that was seeded from a backup is completed, as by
    /// ``load(from:disabledEvents:progress:)``.
    ///
    /// - Returns: Messages about events that could not be enabled.
    package static func prepareForBootstrap(_ configuration: Configuration, clock: any NodeClock) throws -> [String] {
        guard let login = try configuration.syncedGaleraNode() else { return [] }
        let session = try SQLSession(login)
        defer { session.close() }
        guard try IncompleteReloadMarker.isUnfinished(session) else { return [] }
        guard let seed = try SeedRecord.read(session) else {
            throw AgentError(
                "this Galera cluster has only a part of its data, because a restore or reload was interrupted. Run `wolfscale restore` again"
            )
        }
        guard seed.isRestored else {
            throw AgentError(
                "this Galera cluster was seeded from a running bridge, and must join that one: wolfscale join HOST:PORT"
            )
        }
        let seen: GaleraObservation = try GaleraProbe.observeInSync(session, channel: ChannelSource.bridgeChannel)
        let last: UInt64 = (seed.position.gtids + seen.binlogPosition.gtids).map(\.sequence).max() ?? 0
        try session.commit(.setReloadMarker, as: firstSequence(after: last, at: clock.date))
        return try finish(session, disabledEvents: seed.disabledEvents)
    }

    private static func finish(_ session: SQLSession, disabledEvents: [String]?) throws(SQLError) -> [String] {
        let failures: [String] = try EventSchedulerControl.enableEvents(session) { event, _ in
            disabledEvents?.map(\.exact).contains(event) == false
        }
        try session.commit(.clearReloadMarker)
        return failures
    }
}

extension Configuration {
    /// The agent's login at a synced Galera node; nil if there is none. Blocks.
    package func syncedGaleraNode() throws -> SQLConfiguration? {
        let cluster = try GaleraNodeSessions(self)
        defer { cluster.close() }
        return try cluster.nodes.last { node in
            let seen = try GaleraProbe.observe(node.session, channel: ChannelSource.bridgeChannel)
            return GaleraNodeAssessment(seen, expected: nil).verdict.isSynced
        }?.login
    }
}

extension GaleraNodeSessions {
    fileprivate init(_ configuration: Configuration) throws {
        self.init(
            from: configuration.galera.endpoints.map { PeerAddress(host: $0.host, port: $0.port) },
            login: try SQLLogin(agentOf: configuration))
    }
}
