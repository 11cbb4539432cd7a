import Foundation

/// Makes every `fsync` and `fdatasync` take longer, as on a cloud's network volume.
public enum SyncDelay {
    /// Applies to all processes that the lab starts from now on, and to their children.
    ///
    /// - Parameter folder: Receives the library that is preloaded into them.
    public static func install(microseconds: Int, in folder: String) throws {
        let source = """
            #include <sys/syscall.h>
            #include <time.h>
            #include <unistd.h>

            static int delayed(long call, int file) {
                struct timespec rest = {\(microseconds / 1_000_000), \(microseconds % 1_000_000 * 1_000)};
                while (nanosleep(&rest, &rest) != 0) {}
                return (int)syscall(call, file);
            }
            int fsync(int file) { return delayed(SYS_fsync, file); }
            int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
            """
        try preload(source, as: folder + "/sync-delay")
    }
}

/// Makes every read of an InnoDB page take longer. The servers need `innodb_use_native_aio=0`.
public enum PageReadDelay {
    /// Applies like ``SyncDelay/install(microseconds:in:)``.
    public static func install(microseconds: Int, in folder: String) throws {
        let source: String = """
            #include <sys/syscall.h>
            #include <unistd.h>

            ssize_t pread(int file, void *bytes, size_t count, off_t offset) {
                if (count == 16384) usleep(\(microseconds));
                return syscall(SYS_pread64, file, bytes, count, offset);
            }
            ssize_t pread64(int, void *, size_t, off_t) __attribute__((alias("pread")));
            """
        try preload(source, as: folder + "/page-read-delay")
    }
}

private func preload(_ source: String, as path: String) throws {
    try source.write(toFile: path + ".c", atomically: true, encoding: .utf8)
    try Lab.run("gcc", ["-O2", "-shared", "-fPIC", "-o", path + ".so", path + ".c"])
    setenv("LD_PRELOAD", path + ".so", 1)
}
