import CLinux
import CoreFoundation
import Foundation
import Glibc

/// CPU, memory and descriptor metrics of the agent's process, under Prometheus' standard names.
package enum ProcessMetrics {
    private static let startTime = Date().timeIntervalSince1970

    /// Collects the process metrics. Values that `/proc` does not provide are omitted.
    package static func families() -> [MetricFamily] {
        var usage = rusage()
        getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
        let cpu =
            Double(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec)
            + Double(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6
        let descriptors = try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd")
        let pages =
            (try? String(contentsOfFile: "/proc/self/statm", encoding: .utf8))?.split(separator: " ").compactMap {
                Double($0)
            } ?? []
        let pageBytes = Double(sysconf(Int32(_SC_PAGESIZE)))
        var limit = rlimit()
        let hasLimit = getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0
        return [
            .counter("process_cpu_seconds_total", "User and system time of the agent.", cpu),
            .gauge(
                "process_resident_memory_bytes", "Resident memory of the agent.",
                pages.count > 1 ? pages[1] * pageBytes : nil),
            .gauge(
                "process_virtual_memory_bytes", "Virtual memory of the agent.",
                pages.isEmpty ? nil : pages[0] * pageBytes),
            .gauge("process_open_fds", "Open file descriptors of the agent.", descriptors.map { Double($0.count) }),
            .gauge(
                "process_max_fds", "The most file descriptors that the agent may open.",
                hasLimit ? Double(limit.rlim_cur) : nil),
            .gauge("process_start_time_seconds", "When the agent started, in seconds since 1970.", startTime),
        ]
    }

    /// Records the process's start time. Call it at startup.
    package static func begin() { _ = startTime }
}
