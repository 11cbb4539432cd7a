import ClusterCore
import Foundation
import NIOCore
import ReplicatedLog
import Synchronization

/// A disk in memory that fails on demand and loses power.
///
/// After ``powerLost(seed:)`` a file holds what was synced, and of the rest each 512-byte sector or not, as the
/// seed has it; names are those of the last directory sync, with any of the later creations, renames and removals.
package final class SimulatedDisk: WALFileSystem {
    /// A fault injected into the operation with a given number. Only mutating operations are counted.
    package enum Fault: Sendable {
        /// The operation fails with this errno; a write is applied partially.
        case error(Int32)
        /// Power is lost: the operation may or may not take effect, and all later ones fail.
        case powerLoss
        /// The operation reports success but does nothing.
        case lie
    }

    fileprivate struct State: Sendable {
        var names: [String: SimulatedFile] = [:]
        var durableNames: [String: SimulatedFile] = [:]
        /// Names touched since the last sync of their directory.
        var changed: Set<String> = []
    }

    fileprivate let state = Mutex(State())
    private let failures: DiskFailures

    package init(faults: [Int: Fault] = [:]) { failures = DiskFailures(faults) }

    package var operations: Int { failures.state.withLock { $0.operations } }

    /// Whether the disk has lost power, so that all reads and writes fail.
    package var isDead: Bool { failures.isDead }

    package func inject(_ fault: Fault, at operation: Int) {
        failures.state.withLock { $0.faults[operation] = fault }
    }

    /// The disk as it is when the power comes back.
    package func powerLost(seed: UInt64) -> SimulatedDisk {
        var random = SplitMix64(seed: seed)
        let disk = SimulatedDisk()
        state.withLock { state in
            var names = state.durableNames
            for name in state.changed.sorted() where Bool.random(using: &random) { names[name] = state.names[name] }
            disk.state.withLock { fresh in
                for (name, file) in names.sorted(by: { $0.key < $1.key }) {
                    fresh.names[name] = file.afterPowerLoss(failures: disk.failures, random: &random)
                }
                fresh.durableNames = fresh.names
            }
        }
        return disk
    }

    /// The disk as a new process finds it: it reads all that was written, also what no sync has confirmed.
    package func restarted() -> SimulatedDisk {
        let disk = SimulatedDisk()
        var copies: [ObjectIdentifier: SimulatedFile] = [:]
        func copy(_ file: SimulatedFile) -> SimulatedFile {
            if let copy = copies[ObjectIdentifier(file)] { return copy }
            let copy = file.copy(failures: disk.failures)
            copies[ObjectIdentifier(file)] = copy
            return copy
        }
        let old = state.withLock { $0 }
        let fresh = State(
            names: old.names.mapValues(copy), durableNames: old.durableNames.mapValues(copy), changed: old.changed)
        disk.state.withLock { $0 = fresh }
        return disk
    }

    package func contents(_ path: String) -> [UInt8]? { state.withLock { $0.names[path] }?.contents }

    package func put(_ path: String, _ contents: [UInt8]) {
        let file = SimulatedFile(path: path, failures: failures, contents: contents)
        state.withLock { state in
            state.names[path] = file
            state.durableNames[path] = file
        }
    }

    package var paths: [String] { state.withLock { $0.names.keys.sorted() } }

    // MARK: Disk

    /// Deletes a file behind the log's back, as an operator might.
    package func erase(_ path: String) {
        state.withLock { state in
            state.names[path] = nil
            state.durableNames[path] = nil
        }
    }

    package func list(_ directory: String) throws(WALError) -> [String] {
        try failures.checkAlive("list", directory)
        return paths.filter { $0.hasPrefix(directory + "/") }.map { String($0.dropFirst(directory.count + 1)) }
    }

    package func open(_ path: String, creating: Bool) throws(WALError) -> any WALFileHandle {
        if creating {
            try failures.perform("open", path) { _ in
                let file = SimulatedFile(path: path, failures: failures, contents: [])
                self.state.withLock { state in
                    state.names[path] = file
                    state.changed.insert(path)
                }
            }
        } else {
            try failures.checkAlive("open", path)
        }
        guard let file = state.withLock({ $0.names[path] }) else {
            throw WALError(operation: "open", path: path, errno: 2)
        }
        return file
    }

    package func rename(_ from: String, to: String) throws(WALError) {
        try failures.perform("rename", from) { _ in
            self.state.withLock { state in
                let file = state.names.removeValue(forKey: from)
                file?.renamed(to: to)
                state.names[to] = file
                state.changed.formUnion([from, to])
            }
        }
    }

    package func remove(_ path: String) throws(WALError) {
        try failures.perform("unlink", path) { _ in
            self.state.withLock { state in
                state.names[path] = nil
                state.changed.insert(path)
            }
        }
    }

    package func syncDirectory(_ path: String) throws(WALError) {
        try failures.perform("fsync", path) { isWhole in
            guard isWhole else { return }
            self.state.withLock { state in
                state.durableNames = state.names
                state.changed = []
            }
        }
    }
}

/// What a disk and its files share: the operations so far, and which of them fail.
final class DiskFailures: Sendable {
    struct State: Sendable {
        var operations = 0
        var faults: [Int: SimulatedDisk.Fault] = [:]
        var isDead = false
    }

    let state: Mutex<State>

    init(_ faults: [Int: SimulatedDisk.Fault]) { state = Mutex(State(faults: faults)) }

    var isDead: Bool { state.withLock { $0.isDead } }

    func checkAlive(_ operation: String, _ path: String) throws(WALError) {
        if state.withLock({ $0.isDead }) { throw WALError(operation: operation, path: path, errno: 5) }
    }

    /// Counts an operation and performs it completely, partly or not at all, according to the injected faults.
    func perform(_ operation: String, _ path: String, _ body: (_ isWhole: Bool) -> Void) throws(WALError) {
        try checkAlive(operation, path)
        let fault = state.withLock { state in
            defer { state.operations += 1 }
            return state.faults[state.operations]
        }
        switch fault {
        case nil: body(true)
        case .lie: break
        case .error(let errno):
            if operation == "write" { body(false) }
            throw WALError(operation: operation, path: path, errno: errno)
        case .powerLoss:
            body(false)
            state.withLock { $0.isDead = true }
            throw WALError(operation: operation, path: path, errno: 5)
        }
    }
}

/// A file of a ``SimulatedDisk``.
package final class SimulatedFile: WALFileHandle {
    private enum Change: Sendable {
        case write(at: Int, [UInt8])
        case resize(Int)

        func apply(to contents: inout [UInt8]) {
            switch self {
            case .write(let offset, let bytes): contents.write(bytes[...], at: offset)
            case .resize(let size): contents.resize(size)
            }
        }

        /// What remains of a change after a failed sync: only the file length, which file systems journal.
        var withoutBytes: Change {
            guard case .write(let offset, let bytes) = self else { return self }
            return .write(at: offset + bytes.count, [])
        }
    }

    private struct State: Sendable {
        var path: String
        var contents: [UInt8]
        var durable: [UInt8]
        var pending: [Change] = []
    }

    private let failures: DiskFailures
    private let state: Mutex<State>

    init(path: String, failures: DiskFailures, contents: [UInt8]) {
        self.failures = failures
        state = Mutex(State(path: path, contents: contents, durable: contents))
    }

    private var path: String { state.withLock { $0.path } }

    func renamed(to path: String) { state.withLock { $0.path = path } }

    var contents: [UInt8] { state.withLock { $0.contents } }

    func copy(failures: DiskFailures) -> SimulatedFile {
        let file = SimulatedFile(path: path, failures: failures, contents: [])
        let state = self.state.withLock { $0 }
        file.state.withLock { $0 = state }
        return file
    }

    func afterPowerLoss(failures: DiskFailures, random: inout SplitMix64) -> SimulatedFile {
        let state = self.state.withLock { $0 }
        var contents = state.durable
        // All, none, or some of what was not synced: one in four each, and one in four that order is kept.
        let mood = Int.random(in: 0..<4, using: &random)
        var resizesLost = false
        for change in state.pending {
            switch change {
            case .resize(let size):
                resizesLost = resizesLost || mood == 0 || (mood > 1 && Bool.random(using: &random))
                if !resizesLost { contents.resize(size) }
            case .write(let offset, let bytes):
                for start in stride(from: 0, to: bytes.count, by: 512) {
                    guard mood == 1 || (mood > 1 && Bool.random(using: &random)) else { continue }
                    contents.write(bytes[start..<min(start + 512, bytes.count)], at: offset + start)
                }
            }
        }
        return SimulatedFile(path: path, failures: failures, contents: contents)
    }

    package func size() throws(WALError) -> UInt64 {
        try failures.checkAlive("fstat", path)
        return UInt64(contents.count)
    }

    package func read(into target: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(WALError) -> Int {
        try failures.checkAlive("read", path)
        return state.withLock { state in
            guard offset < UInt64(state.contents.count) else { return 0 }
            let count = min(target.count, state.contents.count - Int(offset))
            state.contents.withUnsafeBytes {
                target.copyMemory(from: .init(rebasing: $0[Int(offset)..<Int(offset) + count]))
            }
            return count
        }
    }

    package func write(_ buffers: [ByteBuffer], at offset: UInt64) throws(WALError) {
        var bytes: [UInt8] = []
        for buffer in buffers { bytes += buffer.getBytes(at: buffer.readerIndex, length: buffer.readableBytes) ?? [] }
        try failures.perform("write", path) { isWhole in
            change(.write(at: Int(offset), isWhole ? bytes : Array(bytes.prefix(bytes.count / 2))))
        }
    }

    package func truncate(to bytes: UInt64) throws(WALError) {
        try failures.perform("ftruncate", path) { _ in change(.resize(Int(bytes))) }
    }

    package func reserve(_ bytes: UInt64) throws(WALError) {
        try failures.perform("posix_fallocate", path) { _ in
            if contents.count < Int(bytes) { change(.resize(Int(bytes))) }
        }
    }

    package func syncData() throws(WALError) { try sync() }
    package func syncAll() throws(WALError) { try sync() }

    /// As on Linux, what a failed sync has not written stays readable, and no later sync writes it.
    private func sync() throws(WALError) {
        do throws(WALError) {
            try failures.perform("fsync", path) { isWhole in
                guard isWhole else { return }
                state.withLock { state in
                    for change in state.pending { change.apply(to: &state.durable) }
                    state.pending = []
                }
            }
        } catch {
            if !failures.isDead { state.withLock { $0.pending = $0.pending.map(\.withoutBytes) } }
            throw error
        }
    }

    private func change(_ change: Change) {
        state.withLock { state in
            change.apply(to: &state.contents)
            state.pending.append(change)
        }
    }
}

extension [UInt8] {
    fileprivate mutating func write(_ bytes: ArraySlice<UInt8>, at offset: Int) {
        if count < offset + bytes.count { resize(offset + bytes.count) }
        replaceSubrange(offset..<offset + bytes.count, with: bytes)
    }

    fileprivate mutating func resize(_ size: Int) {
        // Without optimisation, `repeatElement` would take several calls for each byte.
        if size < count { removeLast(count - size) } else { append(contentsOf: Data(count: size - count)) }
    }
}
