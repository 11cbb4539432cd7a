import ClusterCore
import DataTransfer
import MariaDBClient
import Platform
import Replication
import Verification

/// One pass over the definitions and accounts of two sites. Only those whose checksums differ cross the link.
struct CrossSiteSchemaComparison: Sendable {
    let primary: SiteSchemaReader
    let askStandby: @Sendable (SiteComparisonRequest) async throws -> [ChecksumResult]

    struct Findings: Sendable {
        var differences: [SchemaAndGrantDefinitions.Difference] = []
        /// Accounts that only one site has, because a reload kept them there.
        var kept: [SchemaAndGrantDefinitions.Difference] = []
        /// The service accounts that differ, or that one site lacks.
        var serviceAccounts: Set<String> = []
    }

    /// Marks an entry of ``ServiceAccountRules`` among a site's kept accounts. Earlier releases ignore such an entry.
    static let rulePrefix: String = "service "

    private static let tablesPerRange = 500
    /// The number of definitions that fit into one response frame.
    private static let definitionsPerAnswer = 700

    /// - Parameter only: The one table to compare, as `schema.table`; nil for all definitions.
    func run(only: String?) async throws -> Findings {
        // Ask for the agents' users even for one table, so that an earlier release refuses at the first request.
        let agents = try await both(.agentUser)
        var scopes: [SchemaChecksumScope] = []
        let ranges: [TableNameRange]
        if let only {
            guard let name = try await primary.resolve(only) else { throw DataVerificationRunner.noTable(only) }
            ranges = [TableNameRange(only: name)]
        } else {
            scopes = [.accounts(except: (agents.primary + agents.standby).map(\.item)), .routines, .databases]
            ranges = try await primary.tableRanges(size: Self.tablesPerRange)
        }
        var listed = FetchedDefinitions()
        for scope in scopes + ranges.map({ .tables($0) }) { try await list(scope, into: &listed) }
        // Reading a sequence fails at a site that lacks it.
        let differing = TablesWithSchemaDrift(names: Set(listed.differences.map(\.object.exact)))
        for range in ranges {
            let names = try await primary.sequences(in: range).filter { differing.allows($0.table, in: $0.schema) }
            if !names.isEmpty { try await list(.sequences(names), into: &listed) }
        }
        let kept = try await both(.keptAccounts)
        let differences: [SchemaAndGrantDefinitions.Difference] = listed.differences
        // The server hides a view's columns from an account that cannot execute its functions. Its definition suffices.
        let views: Set<ExactText> = differences.isEmpty ? [] : Set(try await primary.views().map { "table \($0)" })
        return Self.classify(
            differences.filter { !views.contains($0.object.exact) }, keptAtPrimary: Set(kept.primary.map(\.item.exact)),
            keptAtStandby: Set(kept.standby.map(\.item.exact)))
    }

    /// Compares only accounts, roles and the list of databases. A standby site runs this, in the place of ``primary``.
    func accessDifferences() async throws -> [SchemaAndGrantDefinitions.Difference] {
        let agents = try await both(.agentUser)
        var listed: FetchedDefinitions = FetchedDefinitions()
        for scope: SchemaChecksumScope in [
            .accounts(except: (agents.primary + agents.standby).map(\.item)), .databases,
        ] {
            try await list(scope, into: &listed)
        }
        let kept = try await both(.keptAccounts)
        let findings: Findings = Self.classify(
            listed.differences, keptAtPrimary: Set(kept.primary.map(\.item.exact)),
            keptAtStandby: Set(kept.standby.map(\.item.exact)))
        return findings.differences
            + listed.differences.filter { difference in
                GaleraAccountName(object: difference.object).map { findings.serviceAccounts.contains($0.description) }
                    == true
                    && Self.concernsBothSites(difference)
            }
    }

    /// A service account has its own password and global privileges at each site. But a statement from the other site
    /// fails if the account is missing here, and a privilege on an application's schema is no part of its service.
    private static func concernsBothSites(_ difference: SchemaAndGrantDefinitions.Difference) -> Bool {
        if difference.name == difference.object { return difference.leader == nil }
        guard let schema = difference.name.cut(at: ": rights on ")?.after.cut(at: ".")?.before else { return false }
        return schema != "*" && !SystemSchemasAndAccounts.isDatabase(schema)
    }

    /// Drops differences in built-in objects, and separates service accounts and those that a reload has preserved.
    static func classify(
        _ differences: [SchemaAndGrantDefinitions.Difference], keptAtPrimary: Set<ExactText>,
        keptAtStandby: Set<ExactText>
    ) -> Findings {
        var findings = Findings()
        let rules: ServiceAccountRules = ServiceAccountRules(
            keptAtPrimary.union(keptAtStandby).compactMap { $0.description.after(prefix: rulePrefix) })
        for one in differences where !isServerOwned(one) {
            if let account = GaleraAccountName(object: one.object), rules.decision(on: account) == true {
                findings.serviceAccounts.insert(account.description)
                continue
            }
            let isKept =
                one.leader == nil && keptAtStandby.contains(one.name.exact)
                || one.member == nil && keptAtPrimary.contains(one.name.exact)
            if isKept { findings.kept.append(one) } else { findings.differences.append(one) }
        }
        return findings
    }

    /// Whether the difference is in a built-in database or account. A reload skips those, so they may differ.
    private static func isServerOwned(_ difference: SchemaAndGrantDefinitions.Difference) -> Bool {
        let object = difference.object
        if let name = object.after(prefix: "database ") { return SystemSchemasAndAccounts.isDatabase(name) }
        guard let account = GaleraAccountName(object: object) else {
            return difference.schemas.last.map { SystemSchemasAndAccounts.isDatabase($0.description) } ?? false
        }
        return SystemSchemasAndAccounts.isLocalAccount(user: account.user, host: account.host)
    }

    /// The definitions of all buckets that differ.
    private struct FetchedDefinitions {
        var primary: [ChecksumResult] = []
        var standby: [ChecksumResult] = []

        var differences: [SchemaAndGrantDefinitions.Difference] {
            SchemaAndGrantDefinitions(primary).differences(at: SchemaAndGrantDefinitions(standby))
        }
    }

    private func list(_ scope: SchemaChecksumScope, into listed: inout FetchedDefinitions) async throws {
        try Task.checkCancellation()
        let sums = try await both(.definitionSums(scope))
        let differing = Set(sums.primary).symmetricDifference(sums.standby)
        for buckets in SchemaChecksumScope.batches(of: differing, limit: Self.definitionsPerAnswer) {
            let found = try await both(.definitions(scope, buckets: buckets))
            listed.primary += found.primary
            listed.standby += found.standby
        }
    }

    private func both(_ request: SiteComparisonRequest) async throws -> (
        primary: [ChecksumResult], standby: [ChecksumResult]
    ) {
        async let standby = askStandby(request)
        return (try await primary.answer(request), try await standby)
    }
}

/// Reads the definitions and accounts of one Galera node, as they are now. Both sites of a bridge answer the same requests.
struct SiteSchemaReader: Sendable {
    private let runner: SQLRunner
    private let agentUser: String
    private let serviceAccounts: [String]

    /// - Parameter serviceAccounts: The value of `galera.service_accounts`.
    init(_ login: SQLConfiguration, serviceAccounts: [String]) {
        self.serviceAccounts = serviceAccounts
        var login = login
        login.initStatements.append(DataCopySessionSettings.statement)
        runner = SQLRunner(login, deadline: .seconds(60), name: "definitions")
        agentUser = login.user
    }

    func close() { runner.close() }

    func answer(_ request: SiteComparisonRequest) async throws -> [ChecksumResult] {
        switch request {
        case .definitionSums(let scope): return try await checks(scope.bucketChecksums)
        case .definitions(let scope, let buckets): return try await checks(scope.list(buckets))
        case .agentUser: return [agentUser, GaleraAPIAccount.user].map { ChecksumResult(name: $0) }
        case .keptAccounts:
            let names = try await runner.run { session throws(SQLError) in try AccountsKeptOnReload.read(session) }
            let detected: [String] = try await runner.run { session throws(SQLError) in
                try ServiceAccounts.find(session, configured: [])
            }
            let rules: [String] = (detected + serviceAccounts).map { CrossSiteSchemaComparison.rulePrefix + $0 }
            return (names + rules).map { ChecksumResult(name: $0) }
        case .hold, .look, .sum, .rows, .wholeSum, .otherNodes, .atNode, .close, .repair, .verdict,
            .nodesWithoutMarkerTable:
            throw AgentError("this request does not concern definitions")
        }
    }

    func resolve(_ table: String) async throws(SQLError) -> TableNameRange.Name? {
        try await runner.run { session throws(SQLError) in try TableNameRange.Name.resolve(table, session) }
    }

    /// Ranges that together cover all table names, including those that only the other site has.
    func tableRanges(size: Int) async throws(SQLError) -> [TableNameRange] {
        let names = try await runner.run { session throws(SQLError) in try TableNameRange.names(session) }
        return TableNameRange.parts(of: names, size: size)
    }

    func sequences(in range: TableNameRange) async throws(SQLError) -> [TableNameRange.Name] {
        try await runner.run { session throws(SQLError) in try range.sequences(session) }
    }

    /// The names of all views, as `schema.name`.
    func views() async throws(SQLError) -> [String] {
        try await runner.query(
            "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.TABLES WHERE TABLE_TYPE = 'VIEW'"
        ).rows.compactMap { $0[0] }
    }

    private func checks(_ query: SQL) async throws(SQLError) -> [ChecksumResult] {
        try await runner.query(query).rows.map { ChecksumResult($0) }
    }
}
