import ClusterCore
import Logging

/// Detects when the disk under a directory hangs or fails writes, or the directory has been emptied. (I18)
@NodeLoop
package final class DiskStallMonitor {
    private let probe: DiskProbe
    private let checksMax: Int
    private let logger: Logger
    private var detector = OperationStallDetector()
    /// The probes that missed the marker while the directory was not in use.
    private var excusedProbes: Int = 0
    private var lastProgress: (work: Int, deviceBytes: UInt64?)?
    /// A description of the disk's failure; nil while the disk works.
    package private(set) var fault: String?

    /// Whether the directory's files were deleted. Open files keep working, so nothing else shows that.
    package private(set) var isEmptied: Bool = false

    /// The time between two calls of ``check(work:)``.
    package nonisolated static let interval = Duration.milliseconds(500)

    /// - Parameter limit: How long the disk may make no progress.
    /// - Parameter marker: How the name of some file in the directory ends, as long as that is in use.
    package init(directory: String, marker: String, limit: Duration, logger: Logger) {
        probe = DiskProbe(directory: directory, marker: marker)
        checksMax = Int(limit / Self.interval)
        self.logger = logger
    }

    private var directory: String { probe.directory }

    /// Whether the disk may be about to count as hung. Such a member is no better choice than a stalled leader.
    package var isSuspect: Bool { fault != nil || detector.idleChecks * 2 >= checksMax }

    /// - Parameter work: A value that changes whenever the caller completes a write, so that a slow disk does not count
    ///   as hung.
    /// - Parameter isInUse: False while the directory may be empty, or be replaced.
    package func check(work: some Hashable, isInUse: Bool = true) {
        let sample = probe.sample
        excusedProbes = isInUse ? min(excusedProbes, sample.probesWithoutMarker) : sample.probesWithoutMarker
        // New files do not bring the deleted ones back.
        isEmptied = isInUse && (isEmptied || sample.probesWithoutMarker - excusedProbes >= 3)
        let progress = (work: work.hashValue, deviceBytes: sample.inFlight == nil ? nil : sample.device?.writtenBytes)
        detector.check(inFlight: sample.inFlight, hasProgressed: lastProgress.map { $0 != progress } ?? true)
        lastProgress = progress

        let found: String? =
            if let failure = sample.failure {
                "the disk of \(directory) fails writes (\(failure))"
            } else if isEmptied {
                "the files in \(directory) have been deleted"
            } else if detector.idleChecks >= checksMax {
                "the disk of \(directory) hangs: it has completed no write for \(checksMax / 2) s"
            } else {
                nil
            }
        guard found != fault else { return }
        fault = found
        guard let found else { return logger.notice("the disk of \(directory) works again") }
        let advice: String =
            sample.failure == nil && isEmptied
            ? "`wolfscale status` says how to restore them" : "Check that disk, and the kernel log (dmesg)"
        logger.error("\(found). \(advice)")
    }

    package func stop() { probe.stop() }
}
