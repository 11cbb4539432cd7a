import Replication
import APIModel
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import Verification

/// The comparison of schema and account definitions.
extension ReplicaVerification {
    /// Compares the definitions of these scopes, and records the differences in the status.
    func compareDefinitions(
        _ scopes: [DefinitionScope], share: Double, _ checks: MemberChecks
    ) async throws -> DifferingTables {
        try Task.checkCancellation()
        let begin = ContinuousClock.now
        var tables = DifferingTables()
        let (differing, absent) = try await checks.differing(scopes)
        note(absent: absent)
        for scope in differing {
            status.table = "definitions"
            let found = try await lastingDifferences(in: scope, checks)
            for (id, differences) in found.members.sorted(by: { $0.key < $1.key }) {
                for one in differences {
                    tables.names.insert(one.object)
                    note(one, at: id)
                }
            }
            guard !found.isWhole else { continue }
            tables.isWhole = false
            skip("more definitions differ than are listed")
        }
        if share < 1 { try await Task.sleep(for: (ContinuousClock.now - begin) * (1 / share - 1)) }
        return tables
    }

    /// Compares the options of the sequences that exist on all members.
    func compareSequences(
        in range: TableRange, except differing: DifferingTables, share: Double, _ checks: MemberChecks
    ) async throws {
        let names = try await checks.read { session throws(SQLError) in try range.sequences(session) }
            .filter { differing.allows($0.table, in: $0.schema) }
        guard !names.isEmpty else { return }
        do { _ = try await compareDefinitions([.sequences(names)], share: share, checks) } catch let error as SQLError {
            guard Self.isAboutOneTable(error) else { throw error }
            skip("some sequences, because somebody changed or locked one meanwhile")
        }
    }

    private static let pauseBetweenLooks = Duration.milliseconds(500)

    /// Finds the differences that persist over several passes, in objects that no DDL statement has named meanwhile.
    /// One pass is not enough: DDL can run between the leader's read and the checksum statement's position in the log.
    private func lastingDifferences(
        in scope: DefinitionScope, _ checks: MemberChecks
    ) async throws -> MemberChecks.DefinitionAnswers {
        definedWords = []
        var found = try await checks.differences(in: scope)
        guard !scope.isExact else { return found }
        for _ in 0..<2 where !found.members.isEmpty {
            try await Task.sleep(for: Self.pauseBetweenLooks)
            let again = try await checks.differences(in: scope)
            found.isWhole = found.isWhole && again.isWhole
            found.members = found.members.reduce(into: [:]) { members, one in
                let lasting = one.value.filter { (again.members[one.key] ?? []).contains($0) && !isChanging($0.object) }
                if !lasting.isEmpty { members[one.key] = lasting }
            }
        }
        return found
    }

    /// Whether a recent DDL statement may have named the object, such as `table shop.orders`.
    private func isChanging(_ object: String) -> Bool {
        let name = object.drop { $0 != " " }
        let words = Self.words(String(name.contains(".") ? name.drop { $0 != "." } : name))
        return !words.isEmpty && definedWords.isSuperset(of: words)
    }

    nonisolated static func words(_ text: String) -> [String] {
        text.lowercased().split { !$0.isLetter && !$0.isNumber && $0 != "_" && $0 != "$" }.map(String.init)
    }

    private func note(_ one: ServerDefinitions.Difference, at id: String) {
        let known = status.definitions ?? []
        guard known.count < Self.listedMax else { return skip("more definitions differ than are listed") }
        status.definitions = known + [one.reported(at: id)]
    }

    /// Logs the leader's version of each differing definition again. Returns the members that still need a rebuild.
    func repairDefinitions() async throws -> Set<String> {
        let all = (status.definitions ?? []).map { one in
            (node: one.node, ServerDefinitions.Difference(name: one.name, leader: one.leader, member: one.member))
        }
        let objects = Set(all.filter { DefinitionRepair.canMend($1) }.map(\.1.object)).sorted()
        if !objects.isEmpty {
            let checks = MemberChecks(environment, driver, name: "repair")
            defer { checks.close() }
            try await checks.write { session throws(SQLError) in try DefinitionRepair.log(objects, session) }
            let names = objects.prefix(Self.listedMax).joined(separator: ", ")
            environment.logger.notice("the other members now have the leader's definition of: \(names)")
            history.record("verification.repair", names)
        }
        return Set(all.filter { !DefinitionRepair.canMend($1) }.map(\.node))
    }
}
