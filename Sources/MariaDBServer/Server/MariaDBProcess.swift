import CLinux
import DataTransfer
import Foundation
import Glibc
import Logging
import Platform
import Synchronization

/// A running mariadbd, whether this agent started it or an earlier one did. It lives in its own process group, so that
/// it survives the agent; its end is noticed at once through a pidfd (Linux 5.3).
package final class MariaDBProcess: RunningMariaDBHandle {
    let pid: pid_t
    private let state = Mutex(ExitState())

    private struct ExitState {
        var ended = false
        var waiters: [CheckedContinuation<Void, Never>] = []
    }

    /// - Parameter isChild: whether the process is this agent's child, which must be reaped.
    private init(pid: pid_t, isChild: Bool) {
        self.pid = pid
        OneShotThread("mariadbd-\(pid)") { self.watch(isChild: isChild) }
    }

    /// Starts `arguments[0]` with its output in `log`. It inherits none of the agent's other file descriptors.
    static func spawn(_ arguments: [String], log: String) throws(ServerControlError) -> MariaDBProcess {
        MariaDBProcess(pid: try ChildProcess.spawn(arguments, log: log), isChild: true)
    }

    /// The process of an earlier agent, if `pidFile` names one that runs with `marker` among its arguments.
    package static func adopt(pidFile: String, marker: String) -> MariaDBProcess? {
        runningPID(pidFile, marker).map { MariaDBProcess(pid: $0, isChild: false) }
    }

    package static func isRunning(pidFile: String, marker: String) -> Bool { runningPID(pidFile, marker) != nil }

    private static func runningPID(_ pidFile: String, _ marker: String) -> pid_t? {
        find(pidFile).flatMap { $0.commandLine.split(separator: "\0").contains(marker[...]) ? $0.pid : nil }
    }

    /// Waits for a previous agent's server that was killed and is still exiting, as when both are killed together.
    /// Until the kernel has freed its memory it holds its port, and can be neither adopted nor replaced.
    package static func waitIfExiting(pidFile: String, clock: any NodeClock, logger: Logger) async {
        guard let pid = exitingPID(pidFile) else { return }
        logger.info("waiting for a killed database server to exit", metadata: ["pid": "\(pid)"])
        _ = try? await clock.wait(upTo: exitTimeout) { exitingPID(pidFile) != pid }
    }

    private static let exitTimeout = Duration.seconds(30)

    /// A process that exists and has an empty command line is exiting. See "cmdline" in proc(5).
    private static func exitingPID(_ pidFile: String) -> pid_t? {
        guard let (pid, commandLine) = find(pidFile), kill(pid, 0) == 0, commandLine.isEmpty,
            let status = FileManager.default.text(atPath: "/proc/\(pid)/status"), status.contains("Name:\tmariadbd")
        else { return nil }
        // A zombie without other threads has released its port and files.
        return status.contains("State:\tZ") && status.contains("Threads:\t1\n") ? nil : pid
    }

    private static func find(_ pidFile: String) -> (pid: pid_t, commandLine: String)? {
        let text = FileManager.default.text(atPath: pidFile) ?? ""
        guard let pid = pid_t(text.trimmingCharacters(in: .whitespacesAndNewlines)), pid > 1 else { return nil }
        return FileManager.default.text(atPath: "/proc/\(pid)/cmdline").map { (pid, $0) }
    }

    /// Returns when the process has ended.
    func waitUntilEnded() async {
        await withCheckedContinuation { continuation in
            let ended = state.withLock { state in
                if !state.ended { state.waiters.append(continuation) }
                return state.ended
            }
            if ended { continuation.resume() }
        }
    }

    func fence() async {
        signal(SIGKILL)
        await waitUntilEnded()
    }

    func stop() async {
        signal(SIGTERM)
        await waitUntilEnded()
    }

    package var isRunning: Bool { state.withLock { !$0.ended } }

    /// Sends a signal, unless the process is known to have ended (its number may belong to another by now).
    package func signal(_ number: Int32) { state.withLock { if !$0.ended { _ = kill(pid, number) } } }

    private func watch(isChild: Bool) {
        let descriptor = wolfscale_pidfd_open(pid)
        if descriptor >= 0 {
            var wait = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
            while poll(&wait, 1, -1) < 0 && errno == EINTR {}
            close(descriptor)
        }
        if isChild {
            var status: Int32 = 0
            while waitpid(pid, &status, 0) < 0 && errno == EINTR {}
        }
        let waiters = state.withLock { state in
            state.ended = true
            return exchange(&state.waiters, with: [])
        }
        for waiter in waiters { waiter.resume() }
    }
}
