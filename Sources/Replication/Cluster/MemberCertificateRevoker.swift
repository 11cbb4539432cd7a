import ClusterCore
import Foundation
import Logging
import Platform
import WANLink

/// Revokes the older certificates of removed members, even if a node of the same name joins again, and of members whose
/// key was stolen.
@NodeLoop
package final class MemberCertificateRevoker {
    private struct RevocationList: Codable {
        var members: Set<String> = []
        var removed: [String: Date] = [:]
        /// When members got a new key, because the old one was stolen.
        var renewed: [String: Date]?
    }

    /// The limit of remembered removals. The oldest are dropped first.
    nonisolated static let removedMax = 4_096
    private static let key = "removals"

    private let history: NodeEventAndStateWriter
    private var list = RevocationList()

    init(history: NodeEventAndStateWriter, logger: Logger) {
        self.history = history
        do { list = try history.store.load(RevocationList.self, Self.key) ?? list } catch {
            logger.error(
                """
                cannot read the list of removed members from state.sqlite, so this node may accept their old \
                certificates. Check the disk of node.data_dir, and restart the agent
                """, metadata: ["error": "\(error)"])
        }
    }

    /// When each former member was removed. A joining node receives this.
    var all: [String: Date] { list.removed }

    /// When stolen keys were replaced. Every report repeats this, because a member may have been offline.
    package var renewed: [String: Date]? { list.renewed }

    /// Merges key replacements that another member reported. Returns whether any was new.
    package func learn(renewed: [String: Date]) -> Bool {
        let known = list.renewed ?? [:]
        // Ignore times in the future, from a wrong clock: they would revoke the member's new certificate too.
        let all = known.merging(renewed.filter { $0.value < history.clock.date + 300 }) { max($0, $1) }
            .filter { list.members.contains($0.key) }
        guard all != known else { return false }
        list.renewed = all
        save()
        return true
    }

    /// Records the members that a newly committed membership has removed.
    package func committed(_ membership: Membership, now: Date) {
        let members = Set(membership.members.map(\.id))
        guard members != list.members else { return }
        for id in list.members.subtracting(members) { list.removed[id] = now }
        list.members = members
        while list.removed.count > Self.removedMax, let oldest = list.removed.min(by: { $0.value < $1.value }) {
            list.removed[oldest.key] = nil
        }
        save()
    }

    private func save() { history.later { [list, key = Self.key] in try $0.save(list, as: key) } }

    /// Stores the cluster's removals for a node that has just joined, before it starts.
    package nonisolated static func learn(_ removed: [String: Date], in store: NodeStateStore) throws {
        guard !removed.isEmpty else { return }
        try store.set("removals", to: [UInt8](try JSONEncoder().encode(RevocationList(removed: removed))))
    }

    /// Why a certificate is revoked; nil if it is not.
    package func objection(to certificate: CertificateDetails?) -> String? {
        // A certificate's issue time has a resolution of one second.
        guard let certificate, let name = certificate.name else { return nil }
        let isOlder = { (moment: Date?) in moment.map { certificate.issuedAt.addingTimeInterval(1) < $0 } ?? false }
        if let renewed = list.renewed?[name], isOlder(renewed) {
            return """
                the key of \(name) was replaced on \(renewed.formatted(.iso8601)), and this certificate is older; make \
                a new one with `wolfscale cert issue \(name)`
                """
        }
        guard let removed = list.removed[name], isOlder(removed) else { return nil }
        return
            "\(name) was removed on \(removed.formatted(.iso8601)), and this certificate is older; it needs a new one: "
            + "wolfscale cert token, or wolfscale cert issue \(name)"
    }
}
