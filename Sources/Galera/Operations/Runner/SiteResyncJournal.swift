import ClusterCore
import Foundation
import Platform

/// Keeps the plan of the latest resynchronisation in `<data_dir>/resync.json`.
///
/// The reload marker alone is not enough to resume one: a power cut can take the marker from the site, or bring it
/// back after the end. So the plan stays until a full reload begins. Writes are rare enough to block the caller.
@NodeLoop
final class SiteResyncJournal {
    private struct Record: Codable, Equatable {
        var plan: SiteResyncPlan
        var finished: Bool
        /// Whether no transfer has changed the site's data yet.
        var isIntact: Bool?
    }

    private let directory: String
    private var record: Record?

    private var path: String { directory + "/resync.json" }
    /// The plan of the latest transfer; nil if that was a full reload.
    var latest: SiteResyncPlan? { record?.plan }
    var unfinished: SiteResyncPlan? { record?.finished == false ? latest : nil }

    /// Whether a resynchronisation has begun, but has only compared so far.
    var isIntact: Bool { record?.isIntact == true }

    init(in directory: String) {
        self.directory = directory
        guard let data = FileManager.default.contents(atPath: path) else { return }
        do { record = try JSONDecoder().decode(Record?.self, from: data) } catch {
            // A damaged file must not turn into a full reload, which saves no rows.
            record = Record(plan: SiteResyncPlan(held: GTIDPosition(), mayHaveOwnWrites: false), finished: true)
        }
    }

    /// - Parameter plan: Nil for a full reload.
    func begin(_ plan: SiteResyncPlan?, isIntact: Bool = false) throws {
        try save(plan.map { Record(plan: $0, finished: false, isIntact: isIntact) })
    }

    /// Records that all own writes are exported. From now on the site may be half written, and a later attempt must not
    /// take its missing rows for deletions that the primary site should repeat.
    func markExported() throws {
        var plan: SiteResyncPlan? = latest
        plan?.mayHaveOwnWrites = false
        try begin(plan)
    }

    func finish() throws { try save(latest.map { Record(plan: $0, finished: true) }) }

    private func save(_ new: Record?) throws {
        if new == record { return }
        try DurableFile.makeDirectory(directory)
        try DurableFile.write(Array(try JSONEncoder().encode(new)), to: path)
        record = new
    }
}
