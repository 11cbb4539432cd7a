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
        let library = folder + "/sync-delay.so"
        try source.write(toFile: folder + "/sync-delay.c", atomically: true, encoding: .utf8)
        try Lab.run("gcc", ["-O2", "-shared", "-fPIC", "-o", library, folder + "/sync-delay.c"])
        setenv("LD_PRELOAD", library, 1)
    }
}
