import Foundation

/// The options of a server that runs for a while beside the host's own one: what its data needs, and not its memory.
package enum ScratchOptions {
    private static let leftOut = ["innodb_buffer_pool", "large_pages", "memlock", "event_scheduler"]
    private static let poolBytes: ClosedRange<UInt64> = 128 << 20...4 << 30

    package static func make(from options: [String], availableBytes: UInt64 = availableMemory) -> [String] {
        let kept = options.filter { line in
            let name = line.prefix { $0 != "=" }.trimmingCharacters(in: .whitespaces).replacing("-", with: "_")
            return !leftOut.contains { name.hasPrefix($0) || name.hasPrefix("loose_" + $0) }
        }
        let pool = min(max(availableBytes / 4, poolBytes.lowerBound), poolBytes.upperBound)
        // What the cluster does at its times must not happen to old data.
        return kept + ["innodb_buffer_pool_size=\(pool >> 20)M", "event_scheduler=OFF"]
    }

    private static var availableMemory: UInt64 {
        let text = FileManager.default.contents(atPath: "/proc/meminfo").map { String(decoding: $0, as: UTF8.self) }
        return text?.firstMatch(of: /MemAvailable: +([0-9]+) kB/).flatMap { UInt64($0.1) }.map { $0 << 10 } ?? 0
    }
}
