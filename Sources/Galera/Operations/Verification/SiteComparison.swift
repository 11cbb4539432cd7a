import APIModel
import ClusterCore
import DataTransfer
import Logging
import MariaDBClient
import Platform
import ReplicatedLog
import Replication
import Verification

/// Compares one table, or all, between the primary site and one standby site while clients write.
///
/// It compares the nodes in use first, and then each other node in place of the one in use at its site.
@NodeLoop
final class SiteComparison: GaleraSiteComponent {
    struct Options {
        var repairs: Bool = false
        /// The share of time for which rows are read. The comparison sleeps for the rest, without snapshots.
        var share: Double = 1
        /// Whether a table that was asked for may have been dropped meanwhile.
        var mayLackTable: Bool = false
        /// The nodes whose rows are compared besides those in use.
        var places: Set<String> = []
        /// Whether the standby site has asked for the comparison. Each of its nodes is then compared even in a table that
        /// differs on the node in use, and the primary site's other nodes only to settle a dispute. A repair then
        /// removes no row that may be the last right copy.
        var isRequested: Bool = false
        /// How many sessions read each node at once.
        var sessions: Int = 1
        /// Set for a verification that survives restarts of the agents.
        var checkpoint: VerificationCheckpoint?
    }

    let verifier: DataVerificationRunner
    let snapshots: SiteSnapshotAligner
    private let standby: Member
    private let only: String?
    private let options: Options
    /// What was found about the standby site, and about this site's own nodes.
    private(set) var verdicts: (standby: ComparisonVerdict, primary: ComparisonVerdict)
    /// Whether each node besides those in use has differed, by its place.
    private(set) var differsAt: [String: Bool] = [:]
    /// The differences in definitions for which this site's node in use is to blame.
    private var ownDrift: Set<SchemaAndGrantDefinitions.Difference> = []
    /// Gets each difference before the repairs begin, in a verdict that clears nothing.
    var willRepair: (@NodeLoop (ComparisonVerdict) async throws -> Void)?

    /// How long a pair of snapshots is used before it is renewed. A snapshot keeps InnoDB from purging old row versions.
    static let roundMax: Duration = .seconds(20)

    /// - Parameter only: The table to compare; nil for all.
    init(
        only: String?, with standby: Member, _ options: Options, _ verifier: DataVerificationRunner,
        _ snapshots: SiteSnapshotAligner
    ) {
        self.only = only
        self.standby = standby
        self.options = options
        self.verifier = verifier
        self.snapshots = snapshots
        let empty: ComparisonVerdict = ComparisonVerdict(
            table: only, beganAt: options.checkpoint?.record.beganAt ?? snapshots.cluster.last)
        verdicts = (empty, empty)
    }

    var site: GaleraSite { snapshots.site }

    /// The nodes of this site and of `standbys` that are not in use. Those that cannot be compared are recorded as skipped.
    static func otherNodes(of standbys: [Member], _ verifier: DataVerificationRunner, _ snapshots: SiteSnapshotAligner)
        async throws -> [ComparedNodes]
    {
        let site: GaleraSite = snapshots.site
        var found: [(nodes: ComparedNodes, obstacle: String)] = []
        for node in site.managedNodes where node.id != site.inUse {
            guard let standby = standbys.first else { break }
            found.append((ComparedNodes(standby: standby, replacement: .primary(node)), node.comparisonObstacle ?? ""))
        }
        for other in standbys {
            do {
                found += try await snapshots.ask(.otherNodes, other).map {
                    (ComparedNodes(standby: other, replacement: .standby($0.item)), $0.rows)
                }
            } catch {
                try Task.checkCancellation()
                verifier.skip("the nodes of \(other.id) that are not in use: \(error)")
            }
        }
        for (nodes, obstacle) in found where !obstacle.isEmpty {
            verifier.skip("\(nodes.place(primary: site.identity.nodeID)), because \(obstacle)")
        }
        return found.filter(\.obstacle.isEmpty).map(\.nodes)
    }

    /// - Parameter others: The nodes of both sites that are not in use.
    func run(others: [ComparedNodes]) async throws {
        let inUse: ComparedNodes = ComparedNodes(standby: standby)
        let known: [SchemaAndGrantDefinitions.Difference] = try await compareDefinitions(only: only, inUse, known: [])
        ownDrift = try await outvotedDefinitions(only: only, among: known, by: others)
        for table in Set(Self.redefinedTables(Array(ownDrift))).sorted() {
            blameNodeInUse(for: table, isDefinition: true)
        }
        var differing: [TableChecksumQueries] = try await compareRows(inUse, drift: known)
        let outvoted: [TableChecksumQueries] = try await outvotedTables(among: differing, by: others)
        differing = try await repair(differing.filter { !outvoted.contains($0) }, inUse)
        let sharing: [ComparedNodes] = others.filter { $0.primaryNode == nil }
        note([], known, at: inUse)
        for nodes in [inUse] + (options.isRequested ? [] : sharing) { note(differing, [], at: nodes) }

        let tables: Int = verifier.status.tables
        for nodes in others
        where !options.isRequested || nodes.primaryNode == nil
            || options.places.contains(nodes.place(primary: identity.nodeID))
        {
            // Where the nodes in use differ, a difference could not be attributed to this one.
            try await compare(
                nodes, known: known,
                except: outvoted + (options.isRequested && nodes.primaryNode == nil ? [] : differing))
            verifier.status.tables = tables
        }
    }

    private func compare(
        _ nodes: ComparedNodes, known: [SchemaAndGrantDefinitions.Difference], except excluded: [TableChecksumQueries]
    ) async throws {
        let place: String = nodes.place(primary: identity.nodeID)
        let isStandby: Bool = nodes.primaryNode == nil
        // A standby node is taken to share the differences of the one in use until its own definitions are read.
        var drift: [SchemaAndGrantDefinitions.Difference] = isStandby ? known : []
        defer { note([], drift, at: nodes) }
        do {
            drift = try await compareDefinitions(only: only, nodes, known: drift)
            guard options.isRequested || options.places.contains(place), let endpoint = nodes.endpoint else {
                return
            }
            var own: [TableChecksumQueries] = try await compareRows(
                nodes, drift: isStandby ? drift : known + drift, except: excluded)
            if isStandby { own = try await repair(own, nodes) }
            note(own, [], at: nodes)
            differsAt[place] = !own.isEmpty
            update(nodes) { $0.otherNodes.append(endpoint) }
        } catch {
            try Task.checkCancellation()
            verifier.skip("\(place): \(error)")
            update(nodes) { $0.failure = $0.failure ?? "\(place): \(error)" }
        }
    }

    // MARK: Verdicts

    private func update(_ nodes: ComparedNodes, _ change: (inout ComparisonVerdict) -> Void) {
        if nodes.primaryNode == nil { change(&verdicts.standby) } else { change(&verdicts.primary) }
    }

    private func note(
        _ tables: [TableChecksumQueries], _ definitions: [SchemaAndGrantDefinitions.Difference], at nodes: ComparedNodes
    ) {
        let redefined: [String] = Self.redefinedTables(definitions.filter { !ownDrift.contains($0) })
        update(nodes) { verdict in
            for table in tables { verdict.add(.init(table: table.description, endpoint: nodes.endpoint)) }
            for table in redefined { verdict.add(.init(table: table, endpoint: nodes.endpoint, isDefinition: true)) }
        }
        // This site's rows are not proven right while another site has others.
        for table in tables.map(\.description) + redefined where nodes.endpoint == nil { verdicts.primary.skip(table) }
    }

    private static func redefinedTables(_ definitions: [SchemaAndGrantDefinitions.Difference]) -> [String] {
        // A sequence can be behind without any row being wrong.
        definitions.filter { !$0.name.hasSuffix(": sequence") }.compactMap { $0.object.after(prefix: "table ") }
    }

    /// Records that another node of this site agrees with the standby site, which is then neither blamed nor cleared.
    private func blameNodeInUse(for table: String, isDefinition: Bool) {
        verdicts.primary.add(
            .init(table: table, endpoint: site.inUse.map { site[$0].name }, isDefinition: isDefinition))
        verdicts.standby.skip(table)
        verdicts.standby.failure = "the nodes of the primary site differ from each other in that table"
    }

    // MARK: Rows

    /// Finds the tables in which another node of this site agrees with the standby site, and attributes their differences
    /// to the node in use. A repair would spread its rows.
    private func outvotedTables(among differing: [TableChecksumQueries], by others: [ComparedNodes]) async throws
        -> [TableChecksumQueries]
    {
        var outvoted: [TableChecksumQueries] = []
        for nodes in others where nodes.primaryNode != nil {
            for table in differing where !outvoted.contains(table) {
                let before: DataVerificationStatus = verifier.status
                let found: [TableChecksumQueries] = try await compare(
                    [table], nodes, startingWith: snapshots.align(nodes, sessions: options.sessions))
                let agrees: Bool = found.isEmpty && verifier.status.tables > before.tables
                verifier.status = before
                guard agrees, let used = site.inUse else { continue }
                let keys: [String] = verifier.takeDifference(in: table, at: nodes.standby.id, endpoint: nil)?.keys ?? []
                verifier.recordDifference(in: table, at: identity.nodeID, endpoint: site[used].name, keys: keys)
                blameNodeInUse(for: table.description, isDefinition: false)
                outvoted.append(table)
            }
        }
        return outvoted
    }

    /// - Returns: The tables whose rows differ.
    private func compareRows(
        _ nodes: ComparedNodes, drift: [SchemaAndGrantDefinitions.Difference],
        except excluded: [TableChecksumQueries] = []
    ) async throws -> [TableChecksumQueries] {
        let snapshot: ConsistentReadSession = try await snapshots.align(nodes, sessions: options.sessions)
        let tables: [TableChecksumQueries]
        do {
            let drifted: TablesWithSchemaDrift = TablesWithSchemaDrift(names: Set(drift.map(\.object.exact)))
            tables = try await find(
                only, mayBeMissing: options.mayLackTable || nodes.endpoint != nil, except: drifted, snapshot)
        } catch {
            await snapshots.close(snapshot, nodes.standby)
            throw error
        }
        let left: Set<TableName> = Set(excluded.map(\.tableName))
        let wanted: [TableChecksumQueries] = tables.filter { !left.contains($0.tableName) }
        let place: String = nodes.place(primary: identity.nodeID)
        let unread: [TableChecksumQueries] = wanted.filter {
            options.checkpoint?.isEqual($0.tableName, at: place) != true
        }
        verifier.status.tables += wanted.count - unread.count
        return try await compare(unread, nodes, startingWith: snapshot) { [options] in
            options.checkpoint?.add($0.tableName, at: place)
        }
    }

    /// Repairs the tables at the standby site if that was asked for, and returns those that still differ.
    private func repair(_ differing: [TableChecksumQueries], _ nodes: ComparedNodes) async throws
        -> [TableChecksumQueries]
    {
        guard options.repairs else { return differing }
        for table in differing.map(\.description) {
            var found: ComparisonVerdict = ComparisonVerdict(table: table, beganAt: verdicts.standby.beganAt)
            found.skip(table)
            found.add(.init(table: table, endpoint: nodes.endpoint))
            try await willRepair?(found)
        }
        var left: [TableChecksumQueries] = []
        for table in differing where try await !repair(table, nodes) { left.append(table) }
        return left
    }

    /// Returns whether the table was repaired. A failure is recorded, and does not keep other tables from being repaired.
    private func repair(_ table: TableChecksumQueries, _ nodes: ComparedNodes) async throws -> Bool {
        verifier.status.table = table.description
        let repair: CrossSiteTableRepair = CrossSiteTableRepair(
            table: table, nodes: nodes, snapshots: snapshots, isAutomatic: options.isRequested)
        do { try await repair.run() } catch {
            try Task.checkCancellation()
            let reason: String = (error as? SQLError)?.redactedMessage ?? "\(error)"
            let failure: String =
                "cannot repair \(table.description) at \(standby.id): \(reason). If this repeats, run "
                + "`wolfscale bridge reload` at that site"
            if !options.isRequested { logger.error("\(failure)") }
            verifier.status.failure = verifier.status.failure ?? failure
            verdicts.standby.failure = reason.after(prefix: "\(standby.id) answers: ") ?? reason
            return false
        }
        verifier.recordRepair(of: table, at: standby.id, endpoint: nodes.endpoint)
        verdicts.standby.add(.init(table: table.description, endpoint: nodes.endpoint), isRepaired: true)
        let text: String = "repaired the rows of \(table.description) at \(standby.id)"
        logger.notice("\(text)")
        history.record("verification", text)
        return true
    }

    /// Closes the snapshots, and returns the tables whose rows differ.
    private func compare(
        _ tables: [TableChecksumQueries], _ nodes: ComparedNodes, startingWith first: ConsistentReadSession,
        didFindEqual: @escaping @NodeLoop (TableChecksumQueries) -> Void = { _ in }
    ) async throws -> [TableChecksumQueries] {
        let comparison: ParallelRowComparison = ParallelRowComparison(tables, nodes, options, verifier, snapshots)
        comparison.didFinish = { [self] table, outcome in
            guard case .skipped(let error) = outcome else {
                verifier.status.tables += 1
                if case .equal = outcome { didFindEqual(table) }
                return
            }
            verifier.skip("\(table.description): \(error)")
            update(nodes) { verdict in
                verdict.skip(table.description)
                verdict.failure = verdict.failure ?? "\(error)"
            }
            if nodes.endpoint == nil { verdicts.primary.skip(table.description) }
        }
        return try await comparison.run(startingWith: first)
    }

    private func find(
        _ only: String?, mayBeMissing: Bool, except differing: TablesWithSchemaDrift, _ snapshot: ConsistentReadSession
    ) async throws -> [TableChecksumQueries] {
        let found = try await snapshot.read { session throws(SQLError) in
            try TableChecksumQueries.find(only: only, session)
        }
        if let only, found.tables.isEmpty, !verifier.status.differs, !mayBeMissing {
            throw DataVerificationRunner.noTable(only, reason: found.skipped.first)
        }
        if let (table, reason) = found.unreadable.first {
            throw AgentError("\(table) cannot be read at this site: \(reason). Run CHECK TABLE on this site's nodes")
        }
        return verifier.comparableTables(in: found, except: differing)
    }
}
