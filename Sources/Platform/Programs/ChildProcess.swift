import CLinux
import Foundation
import Glibc

/// Starts child processes that inherit no file descriptors besides their standard streams. `Foundation.Process` is
/// unsuitable: it detects exit through a socket that the child inherits, so it would wait forever for a daemon that a
/// command leaves behind.
package enum ChildProcess {
    /// The environment of a program that the agent starts. Other programs get neither our settings, which may hold secrets, nor the
    /// keys of the backup bucket. No child gets systemd's socket: `mariadbd` would report its own state as that of the service.
    private static func environment(isOwn: Bool) -> [String: String] {
        ProcessInfo.processInfo.environment.filter { name, _ in
            name != "NOTIFY_SOCKET" && (isOwn || !["WOLFSCALE_", "AWS_"].contains(where: name.hasPrefix))
        }
    }

    /// Starts `arguments[0]` in its own process group.
    ///
    /// - Parameter log: The file for standard error unless `errors` is given. `output` defaults to standard error.
    /// - Parameter input: Standard input; `/dev/null` if nil.
    /// - Parameter isOwn: Whether the child is a `wolfscale` command for this node, which inherits our settings.
    package static func spawn(
        _ arguments: [String], log: String, input: BlockingFileDescriptor? = nil, output: BlockingFileDescriptor? = nil,
        errors: BlockingFileDescriptor? = nil, isOwn: Bool = false
    ) throws(ServerControlError) -> pid_t {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        if let input {
            posix_spawn_file_actions_adddup2(&actions, input.number, 0)
        } else {
            posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        }
        posix_spawn_file_actions_addopen(&actions, 2, log, O_WRONLY | O_CREAT | O_APPEND, 0o600)
        if let errors { posix_spawn_file_actions_adddup2(&actions, errors.number, 2) }
        posix_spawn_file_actions_adddup2(&actions, output?.number ?? 2, 1)
        wolfscale_spawn_close_from(&actions, 3)
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        // The child must not inherit the signals that the agent ignores or blocks.
        var none = sigset_t()
        var all = sigset_t()
        sigemptyset(&none)
        sigfillset(&all)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &all)
        // A new process group, not a new session: the kernel's autogroup scheduling would give a new session as much
        // CPU as the agent's whole session, and the agent could not acknowledge commits quickly.
        posix_spawnattr_setpgroup(&attributes, 0)
        posix_spawnattr_setflags(
            &attributes,
            Int16(POSIX_SPAWN_SETPGROUP) | Int16(POSIX_SPAWN_SETSIGMASK) | Int16(POSIX_SPAWN_SETSIGDEF))
        var argv: [UnsafeMutablePointer<CChar>?] = arguments.map { strdup($0) } + [nil]
        var environment: [UnsafeMutablePointer<CChar>?] =
            Self.environment(isOwn: isOwn).map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for text in argv + environment { free(text) } }
        var pid: pid_t = 0
        let code = posix_spawn(&pid, arguments[0], &actions, &attributes, &argv, &environment)
        guard code == 0 else {
            throw ServerControlError.cannotStart("\(arguments[0]): \(String(cString: strerror(code)))")
        }
        return pid
    }

    /// Waits for a child process to exit, and reaps it.
    ///
    /// - Returns: The exit status as a shell reports it, or nil on timeout.
    package static func wait(for pid: pid_t, within limit: Duration = .seconds(1_000_000)) -> Int32? {
        let descriptor = wolfscale_pidfd_open(pid)
        if descriptor >= 0 {
            var wait = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
            let milliseconds = Int32(clamping: limit.components.seconds * 1_000)
            var ready = poll(&wait, 1, milliseconds)
            while ready < 0 && errno == EINTR { ready = poll(&wait, 1, milliseconds) }
            close(descriptor)
            if ready == 0 { return nil }
        }
        var status: Int32 = 0
        while waitpid(pid, &status, 0) < 0 { if errno != EINTR { return 0 } }
        return status & 0x7f == 0 ? (status >> 8) & 0xff : 128 + (status & 0x7f)
    }

    /// Runs a program until it exits, and returns what it printed. Blocks.
    ///
    /// - Parameter outputFile: An existing file that receives standard output instead.
    /// - Parameter includesErrors: If false, standard error is discarded.
    package static func capture(_ arguments: [String], outputFile: String? = nil, includesErrors: Bool = true) throws
        -> (
            status: Int32, text: String
        )
    {
        let file = outputFile.map { BlockingFileDescriptor(open($0, O_WRONLY | O_CLOEXEC)) }
        if let outputFile, file?.number == -1 {
            throw ServerControlError.commandFailed(
                "can't write \(outputFile); check the free space and the owner of its folder")
        }
        defer { file?.close() }
        let (reader, writer) = try BlockingFileDescriptor.pipe()
        defer { reader.close() }
        let pid: pid_t
        do {
            defer { writer.close() }
            pid = try spawn(arguments, log: "/dev/null", output: file ?? writer, errors: includesErrors ? writer : nil)
        }
        let printed = FileHandle(fileDescriptor: reader.number).readDataToEndOfFile()
        return (wait(for: pid) ?? -1, String(decoding: printed, as: UTF8.self))
    }

    /// Runs a configured command line through `/bin/sh`, and kills it after `limit`. Daemons that it started keep
    /// running. Blocks.
    ///
    /// - Returns: Its standard output and standard error.
    @discardableResult
    package static func shell(_ command: String, key: String, within limit: Duration = .seconds(120))
        throws(ServerControlError) -> String
    {
        let output = NSTemporaryDirectory() + "/wolfscale-\(UUID().uuidString)"
        defer { unlink(output) }
        let pid = try spawn(["/bin/sh", "-c", command], log: output)
        guard let status = wait(for: pid, within: limit) else {
            killAndReap(pid)
            throw .commandFailed("\(key) (\(command)) was still running after \(limit); it must return")
        }
        let text = FileManager.default.text(atPath: output) ?? ""
        guard status == 0 else {
            throw .commandFailed("\(key) (\(command)) failed with exit code \(status): \(text.suffix(600))")
        }
        return text
    }

    /// Runs a program without a shell, with `input` on its standard input. After `limit`, it is killed together with
    /// its children. Blocks.
    package static func run(_ arguments: [String], input: [UInt8], within limit: Duration) throws(ServerControlError) {
        // Files in memory neither block like a pipe that the program ignores, nor need a disk that works.
        let (source, output): (BlockingFileDescriptor, BlockingFileDescriptor) = (
            BlockingFileDescriptor(wolfscale_memory_file()), BlockingFileDescriptor(wolfscale_memory_file())
        )
        defer { for file in [source, output] { file.close() } }
        guard output.number >= 0, pwrite(source.number, input, input.count, 0) == input.count else {
            throw .cannotStart("\(arguments[0]): \(String(cString: strerror(errno)))")
        }
        let pid: pid_t = try spawn(arguments, log: "/dev/null", input: source, errors: output)
        let status: Int32? = wait(for: pid, within: limit)
        guard let status else {
            kill(-pid, SIGKILL)
            _ = wait(for: pid, within: .seconds(5))
            throw .commandFailed("\(arguments[0]) was killed after \(limit.components.seconds) s")
        }
        guard status != 0 else { return }
        var tail: [UInt8] = Array(repeating: 0, count: 300)
        let count: Int = pread(output.number, &tail, tail.count, max(0, lseek(output.number, 0, SEEK_END) - tail.count))
        let text: String = String(decoding: tail.prefix(max(0, count)), as: UTF8.self)
            .split(whereSeparator: \.isNewline).joined(separator: " ")
        throw .commandFailed("\(arguments[0]) exited with \(status)" + (text.isEmpty ? "" : ": \(text)"))
    }

    package static func killAndReap(_ child: pid_t) {
        kill(child, SIGKILL)
        _ = wait(for: child)
    }

    /// The line in the log file of a MariaDB tool that best explains its failure.
    package static func lastError(in log: String) -> String {
        let text = FileManager.default.contents(atPath: log).map { String(decoding: $0.suffix(4_096), as: UTF8.self) }
        let lines = (text ?? "").split(separator: "\n")
        // The first error is the cause, if the tool marks it; what follows are consequences.
        let line =
            lines.first { $0.contains("[ERROR]") } ?? lines.last { $0.contains("rror") } ?? lines.last
            ?? "it printed nothing"
        return "\(line) (see \(log))"
    }
}
