import APIModel
import Backups
import Foundation
import Platform

/// A member's running and past jobs. Each component knows only its latest run, so the history is built by polling them.
struct JobHistory: Sendable, Codable {
    static let jobsMax: Int = 10

    /// Oldest first.
    private(set) var jobs: [JobStatus] = []

    /// - Parameter latest: The latest run of each component.
    /// - Returns: Whether a job has started or ended.
    @discardableResult
    mutating func update(with latest: [JobStatus], at date: Date) -> Bool {
        let now: String = date.formatted(.iso8601)
        let before: [JobStatus.State] = jobs.map(\.state)
        var unseen: Set<Int> = Set(jobs.indices.filter { jobs[$0].state == .running })
        for var job in latest {
            guard let index = position(of: job) else {
                guard job.state == .running || Self.hasJustEnded(job, at: date) else { continue }
                if job.state == .running || job.finishedAt == nil { job.startedAt = job.startedAt ?? now }
                jobs.append(job)
                continue
            }
            unseen.remove(index)
            guard jobs[index].state == .running || jobs[index].state != job.state else { continue }
            job.startedAt = jobs[index].startedAt
            job.finishedAt = job.state == .running ? nil : job.finishedAt ?? now
            jobs[index] = job
        }
        for index in unseen { jobs[index].state = .interrupted }
        let hasChanged: Bool = jobs.map(\.state) != before
        trim(keeping: latest)
        return hasChanged
    }

    /// Whether a job that was never seen running ran between two polls. An older one may be inherited from another member,
    /// and one without an id may be listed already.
    private static func hasJustEnded(_ job: JobStatus, at date: Date) -> Bool {
        let time: Date = (job.finishedAt ?? job.startedAt).flatMap { Date(iso8601: $0) } ?? date
        return job.id != nil && date.timeIntervalSince(time) < 10
    }

    private func position(of job: JobStatus) -> Int? {
        jobs.lastIndex { $0.kind == job.kind && $0.id != nil && $0.id == job.id }
            ?? jobs.lastIndex { $0.kind == job.kind && $0.id == nil && $0.state == .running }
    }

    /// A job that its component still reports stays, or the next poll would add it again.
    private mutating func trim(keeping latest: [JobStatus]) {
        while jobs.count > Self.jobsMax {
            let reported: [Int] = latest.compactMap { position(of: $0) }
            guard let oldest = jobs.indices.first(where: { !reported.contains($0) }) else { return }
            jobs.remove(at: oldest)
        }
    }
}

/// The components' reports as jobs. Each is nil if the component has not run.
extension JobStatus {
    init?(_ reload: SiteDataReloadStatus) {
        guard let state = State(reload.state) else { return nil }
        let result: String? = reload.resync.map { "rows removed: \($0.removedRows), rows written: \($0.writtenRows)" }
        let detail: String = reload.failure ?? (state == .finished ? result : nil) ?? reload.step
        self.init(kind: reload.resync == nil ? "reload" : "resync", id: reload.id, state: state, detail: detail)
        guard state == .running, reload.totalBytes > 0 else { return }
        // The total is the other site's estimate.
        percent = Int(min(99, 100 * Double(reload.copiedBytes) / Double(reload.totalBytes)))
        secondsLeft = reload.secondsLeft
    }

    init?(_ adoption: SiteAdoptionStatus) {
        guard let state = State(adoption.state) else { return nil }
        self.init(kind: "adoption", id: nil, state: state, detail: adoption.failure ?? adoption.step)
    }

    init?(_ drill: DrillStatus) {
        let step: String
        switch drill.state {
        case .none: return nil
        case .preparing: step = "saving the site's data"
        case .open: step = "open for test clients" + (drill.address.map { " at \($0)" } ?? "")
        case .discarding: step = "discarding the test writes"
        case .catchingUp: step = "applying the primary site's backlog"
        case .comparing: step = "comparing the sites"
        case .finished:
            step = drill.sitesEqual.map { $0 ? "the sites are equal" : "the sites differ" } ?? "not compared afterwards"
        }
        let hasFailed: Bool = drill.failure != nil || drill.sitesEqual == false
        let state: State = drill.state != .finished ? .running : hasFailed ? .failed : .finished
        self.init(kind: "drill", id: drill.startedAt, state: state, detail: drill.failure ?? step)
        startedAt = drill.startedAt
        finishedAt = drill.finishedAt
        secondsLeft = drill.secondsLeft
    }

    init?(_ verification: DataVerificationStatus) {
        guard let id = verification.id else { return nil }
        if let table = verification.table {
            self.init(kind: "verify", id: id, state: .running, detail: table.isEmpty ? "beginning" : "at \(table)")
            secondsLeft = verification.secondsLeft
        } else if let failure = verification.failure {
            self.init(kind: "verify", id: id, state: .failed, detail: failure)
        } else {
            let differences: Int = verification.differences.count + (verification.definitions?.count ?? 0)
            let detail: String = "tables: \(verification.tables), differences: \(differences)"
            self.init(kind: "verify", id: id, state: .finished, detail: detail)
            finishedAt = verification.finishedAt
        }
    }

    /// The full backup in progress; otherwise the last complete one, and a failed attempt after it.
    static func backups(_ status: BackupStatus) -> [JobStatus] {
        if let copied = status.copyingMB {
            return [
                JobStatus(kind: "backup", id: nil, state: .running, detail: status.waiting ?? "\(copied) MB stored")
            ]
        }
        var jobs: [JobStatus] = []
        if let name = status.lastCopy {
            jobs.append(JobStatus(kind: "backup", id: name, state: .finished, detail: "stored as \(name)"))
            jobs[0].startedAt = BaseBackupMetadata.time(of: name)?.formatted(.iso8601)
        }
        if let failure = status.failure {
            jobs.append(JobStatus(kind: "backup", id: nil, state: .failed, detail: failure))
        }
        return jobs
    }
}

extension JobStatus.State {
    fileprivate init?(_ state: SiteDataReloadStatus.State) {
        switch state {
        case .none: return nil
        case .running: self = .running
        case .finished: self = .finished
        case .failed: self = .failed
        }
    }
}
