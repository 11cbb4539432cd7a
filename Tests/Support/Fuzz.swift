import ClusterCore
import Foundation

/// How long randomized tests run. Unoptimised code is slow, so they run a tenth of their rounds unless `WOLFSCALE_FUZZ=full` is
/// set. The extended tier sets it for every test file that uses this type.
public enum Fuzz {
    private static let isFull = ProcessInfo.processInfo.environment["WOLFSCALE_FUZZ"] == "full"

    public static func rounds(_ full: Int) -> Int { isFull ? full : max(full / 10, min(full, 2)) }
    public static func seeds(_ full: Int) -> Range<UInt64> { 0..<UInt64(rounds(full)) }
}

extension SplitMix64 {
    /// Random bytes from `base` to `base + mask`. It makes eight at a time, which matters in an unoptimised build.
    public mutating func bytes(_ count: Int, mask: UInt8 = 0xFF, base: UInt8 = 0) -> [UInt8] {
        let (mask, base) = (UInt64(mask) &* 0x0101_0101_0101_0101, UInt64(base) &* 0x0101_0101_0101_0101)
        return [UInt8](unsafeUninitializedCapacity: count + 8) { bytes, initialized in
            guard let start = UnsafeMutableRawPointer(bytes.baseAddress) else { return }
            while initialized < count {
                var word = (next() & mask) &+ base
                memcpy(start + initialized, &word, 8)
                initialized += 8
            }
            initialized = count
        }
    }
}
