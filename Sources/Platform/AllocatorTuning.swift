import CLinux

/// Tunes malloc so that a long-running agent returns unused memory to the kernel.
///
/// By default, glibc raises its mmap threshold to the largest allocation ever freed (up to 32 MB), and caches smaller
/// ones in eight arenas per core. After a catch-up with large transactions, tens of unused megabytes stay resident.
/// With a fixed threshold, large buffers are released immediately. See mallopt(3).
package enum AllocatorTuning {
    /// malloc's mmap threshold. Log batches of ordinary size stay below it.
    private static let mappedFromBytes: Int32 = 1 << 20
    /// malloc's trim threshold. With glibc's default of 128 KB, each chunk of a catch-up released its pages and faulted
    /// in new ones, which was half the cost of compressing it.
    private static let keptBytes: Int32 = 4 << 20
    private static let arenas: Int32 = 4

    package static func apply() {
        wolfscale_tune_allocator(mappedFromBytes, keptBytes, arenas)
    }
}
