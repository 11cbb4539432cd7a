import Foundation
import Glibc

/// A file system on a loop device, which can hang and lose its power. Needs root.
public final class PowerDisk: Sendable {
    /// XFS loses more of what was not synced, because its journal does not wait for the data of other files.
    public enum FileSystem: CaseIterable, Sendable { case ext4, xfs }

    public let mountPoint: String
    private let fileSystem: FileSystem
    private var image: String { mountPoint + ".img" }

    public static var isAvailable: Bool {
        geteuid() == 0 && (try? Lab.run("losetup", ["--find"], expecting: nil).status) == 0
    }

    public init(at mountPoint: String, fileSystem: FileSystem = .ext4) throws {
        self.fileSystem = fileSystem
        self.mountPoint = mountPoint
        try FileManager.default.createDirectory(atPath: mountPoint, withIntermediateDirectories: true)
        try format()
    }

    /// Replaces the disk by an empty one. No process may use it.
    public func wipe() throws {
        try unmount()
        try FileManager.default.removeItem(atPath: image)
        try format()
    }

    /// Every write waits until ``thaw()``.
    public func freeze() throws { try Lab.run("fsfreeze", ["--freeze", mountPoint]) }

    public func thaw() { _ = try? Lab.run("fsfreeze", ["--unfreeze", mountPoint], expecting: nil) }

    /// Makes everything on it durable, as if the host had been idle for a minute.
    public func settle() throws { try Lab.run("sync", ["--file-system", mountPoint]) }

    /// Stops the file system without writing its journal or any dirty page, as `godown` of xfstests does.
    public func cutPower() throws {
        let (shutdown, withoutLogFlush): (UInt, UInt32) = (0x8004_587D, 2)
        let root = open(mountPoint, O_RDONLY | O_CLOEXEC)
        defer { close(root) }
        var flags = withoutLogFlush
        guard ioctl(root, shutdown, &flags) == 0 else {
            throw LabError("cannot shut \(mountPoint) down: errno \(errno)")
        }
    }

    /// Mounts what had reached the device. The processes that used it must have been killed.
    public func restorePower() throws {
        try unmount()
        // A mount namespace that another test has created meanwhile keeps the dead file system, and `mount` would reuse it.
        if try !Lab.run("losetup", ["--associated", image]).output.isEmpty {
            try Lab.run("cp", ["--sparse=always", image, image + ".new"])
            try Lab.run("mv", [image + ".new", image])
        }
        try mount()
    }

    public func remove() {
        thaw()
        if (try? unmount()) == nil { _ = try? Lab.run("umount", ["--lazy", mountPoint]) }
    }

    /// Removes the disk, and leaves a copy of its files in its place.
    func removeKeepingFiles() {
        _ = try? Lab.run("cp", ["-a", "--sparse=always", mountPoint, mountPoint + ".copy"])
        remove()
        unlink(image)
        rename(mountPoint + ".copy", mountPoint)
    }

    private func format() throws {
        try Lab.run("truncate", ["--size=3G", image])
        switch fileSystem {
        case .ext4: try Lab.run("mkfs.ext4", ["-q", "-m0", "-N16384", "-Jsize=16", image])
        case .xfs:
            try Lab.run("mkfs.xfs", ["-q", image])
            // The journal is 64 MB of zeros.
            try Lab.run("fallocate", ["--dig-holes", image])
        }
        try mount()
        rmdir(mountPoint + "/lost+found")
        chmod(mountPoint, 0o700)
        try settle()
    }

    private func mount() throws {
        let options: String = "loop,discard," + (fileSystem == .ext4 ? "noinit_itable" : "nouuid")
        try Lab.run("mount", ["-o", options, image, mountPoint])
    }

    private func unmount() throws {
        try Lab.eventually("\(mountPoint) is unmounted", within: .seconds(30)) {
            try Lab.run("umount", [mountPoint]).status == 0
        }
    }

    /// Cuts the power of disks and kills the processes that use them, with their children, all in the same instant.
    public static func cut(_ disks: [PowerDisk], killing processes: [pid_t]) throws {
        var stopped: [pid_t] = []
        var found = processes
        while !found.isEmpty {
            for pid in found { kill(pid, SIGSTOP) }
            for pid in found { Lab.waitUntilFrozen(pid) }
            stopped += found
            found = stopped.flatMap(children).filter { !stopped.contains($0) }
        }
        defer { for pid in stopped { kill(pid, SIGKILL) } }
        for disk in disks { try disk.cutPower() }
    }

    private static func children(of pid: pid_t) -> [pid_t] {
        ((try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(pid)/task")) ?? []).flatMap { thread in
            let list = (try? String(contentsOfFile: "/proc/\(pid)/task/\(thread)/children", encoding: .utf8)) ?? ""
            return list.split(separator: " ").compactMap { pid_t($0) }
        }
    }
}

extension LabCluster {
    /// Small servers, so that the images stay small.
    public static let smallServers = smallServers(syncingEvery: 1)

    /// - Parameter seconds: How often InnoDB syncs its redo log by itself.
    public static func smallServers(syncingEvery seconds: Int) -> [String: [String]] {
        let options = [
            "innodb_buffer_pool_size=32M", "innodb_log_file_size=16M", "innodb_flush_log_at_timeout=\(seconds)",
        ]
        return ["database": ["server_options = \(options)"]]
    }

    /// Waits until no database syncs its commits, in a cluster with `database.durability = "log"`.
    public func waitUntilSkippingSyncs() throws {
        try Lab.eventually("every database skips syncs", every: .milliseconds(100)) {
            try nodes.filter(\.agentIsRunning).allSatisfy { try $0.status().database.durability == "log" }
        }
    }

    /// How often the agents have logged `text`.
    public func count(ofLogLines text: String) -> Int { logLines(with: text).count }

    public func logLines(with text: String) -> [Substring] {
        nodes.flatMap { tail($0, lines: .max).split(separator: "\n").filter { $0.contains(text) } }
    }

    /// Adds nodes whose data directories are on disks of their own.
    public func addNodesWithDisks(_ count: Int) throws {
        for _ in 0..<count {
            let node = try addNode()
            node.disk = try PowerDisk(at: node.dataDirectory)
        }
    }

    /// Cuts the power of these hosts, and restores it. Their agents stay down.
    ///
    /// - Parameter others: Disks that lose their power too.
    public func cutPower(of hosts: [LabNode], and others: [PowerDisk] = []) throws {
        let disks = hosts.compactMap(\.disk) + others
        try PowerDisk.cut(disks, killing: hosts.flatMap { [$0.agentPID, $0.databasePID] }.compactMap { $0 })
        for host in hosts { host.endAgent(SIGKILL) }
        for disk in disks { try disk.restorePower() }
    }
}
