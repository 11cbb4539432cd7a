import ClusterCore
import Foundation
import Logging
import Platform
import ReplicatedLog
import WANLink

/// Whose certificates are worth nothing if they are older than a certain moment: of those who were removed from the cluster, even if a
/// node of that name joins again, and of members whose key was stolen.
@NodeLoop
package final class RemovedMembers {
    private struct Book: Codable {
        var members: Set<String> = []
        var removed: [String: Date] = [:]
        /// When members got a new key, because the old one was stolen.
        var renewed: [String: Date]?
    }

    /// The oldest are forgotten beyond it.
    nonisolated static let removedMax = 4_096
    private static let key = "removals"

    private let history: EventHistory
    private var book = Book()

    init(history: EventHistory, logger: Logger) {
        self.history = history
        do {
            if let bytes = try history.store.value(Self.key) {
                book = try JSONDecoder().decode(Book.self, from: Data(bytes))
            }
        } catch { logger.error("cannot read the list of removed members", metadata: ["error": "\(error)"]) }
    }

    /// What a node that joins is told.
    var all: [String: Date] { book.removed }

    /// What members tell each other again and again, since one may have been away.
    package var renewed: [String: Date]? { book.renewed }

    /// - Returns: whether there was something new.
    package func learn(renewed: [String: Date]) -> Bool {
        let known = book.renewed ?? [:]
        // A member's clock may be wrong, but a certificate of the future would lock its owner out.
        let all = known.merging(renewed.filter { $0.value < Date() + 300 }) { max($0, $1) }
            .filter { book.members.contains($0.key) }
        guard all != known else { return false }
        book.renewed = all
        save()
        return true
    }

    /// A membership is committed.
    package func committed(_ membership: Membership, now: Date = Date()) {
        let members = Set(membership.members.map(\.id))
        guard members != book.members else { return }
        for id in book.members.subtracting(members) { book.removed[id] = now }
        book.members = members
        while book.removed.count > Self.removedMax, let oldest = book.removed.min(by: { $0.value < $1.value }) {
            book.removed[oldest.key] = nil
        }
        save()
    }

    private func save() { history.later { [book, key = Self.key] in try $0.save(book, as: key) } }

    /// Keeps what the cluster knows for a node that has just joined, before it runs.
    package nonisolated static func learn(_ removed: [String: Date], in store: StateStore) throws {
        guard !removed.isEmpty else { return }
        try store.set("removals", to: [UInt8](try JSONEncoder().encode(Book(removed: removed))))
    }

    /// Why a certificate counts no more; nil when it does.
    package func objection(to certificate: CertificateDetails?) -> String? {
        // Certificates count in seconds.
        guard let certificate, let name = certificate.name else { return nil }
        let isOlder = { (moment: Date?) in moment.map { certificate.issuedAt.addingTimeInterval(1) < $0 } ?? false }
        if let renewed = book.renewed?[name], isOlder(renewed) {
            return "the key of \(name) was replaced on \(renewed.formatted(.iso8601)), and this certificate is older"
        }
        guard let removed = book.removed[name], isOlder(removed) else { return nil }
        return
            "\(name) was removed on \(removed.formatted(.iso8601)), and this certificate is older; it needs a new one: "
            + "wolfscale cert token, or wolfscale cert issue \(name)"
    }
}
