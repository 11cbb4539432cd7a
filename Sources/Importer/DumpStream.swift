import Foundation
import Glibc
import Platform
import Synchronization

/// One `mariadb-dump` whose output goes into the cluster.
final class DumpStream: Sendable {
    private struct State {
        var child: pid_t?
        var output: Descriptor?
        var hasBegun = false
        var place: String?
        var failure: (any Error)?
    }

    private let programs: ImportPrograms
    private let progress: ImportProgress
    private let arguments: [String]
    private let state = Mutex(State())
    private let isDone = DispatchSemaphore(value: 0)

    init(
        _ programs: ImportPrograms, _ progress: ImportProgress, databases: [String], leavingOut: [String],
        leavingOutRows: [String], number: Int, keepsHistory: Bool
    ) throws {
        self.programs = programs
        self.progress = progress
        arguments =
            [
                "mariadb-dump",
                try programs.dumpOptions("stream-\(number)", leavingOut: leavingOut, leavingOutRows: leavingOutRows),
                "--single-transaction", "--master-data=2", "--skip-lock-tables", "--skip-add-locks", "--hex-blob",
                "--skip-disable-keys", "--skip-triggers",
            ] + (keepsHistory ? ["--dump-history"] : []) + ["--databases"] + databases
    }

    var hasBegun: Bool { state.withLock { $0.hasBegun || $0.failure != nil } }
    /// `file:offset`, as the dump says.
    var place: String? { state.withLock { $0.place } }

    func start() throws {
        let (output, input) = try Descriptor.pipe()
        defer { input.close() }
        let child = try programs.start(arguments, output: input)
        state.withLock { ($0.child, $0.output) = (child, output) }
        let thread = Thread { [self] in
            do { try pass(output, child) } catch { state.withLock { $0.failure = error } }
            isDone.signal()
        }
        thread.name = "import-copy"
        thread.start()
    }

    /// Waits for the end.
    func finish() throws {
        isDone.wait()
        if let failure = state.withLock({ $0.failure }) { throw failure }
    }

    private func pass(_ output: Descriptor, _ dump: pid_t) throws {
        defer { output.close() }
        // Read ahead until the dump has printed its binlog position, before anything is written to the cluster.
        var head: [UInt8] = []
        while head.count < 1 << 20 {
            let piece = try output.read(upTo: 1 << 16)
            if piece.isEmpty { break }
            head += piece
            if let place = Self.place(in: head) {
                state.withLock { ($0.place, $0.hasBegun) = (place, true) }
                break
            }
        }
        let (reader, input) = try Descriptor.pipe()
        let client: pid_t
        do {
            defer { reader.close() }
            client = try programs.startClient(input: reader)
        } catch {
            input.close()
            programs.end(dump)
            throw error
        }
        do {
            var piece = head
            while !piece.isEmpty {
                try input.write(piece)
                let count = UInt64(piece.count)
                progress.update { $0.copiedBytes += count }
                piece = try output.read(upTo: 1 << 18)
            }
            input.close()
        } catch {
            input.close()
            programs.end(dump)
            programs.end(client)
            throw ImportError("the copy failed: \(programs.lastError)")
        }
        try programs.finish([dump, client])
    }

    /// Extracts `file:offset` from the dump's `CHANGE MASTER TO MASTER_LOG_FILE='bin.000003', MASTER_LOG_POS=53754;`
    /// line.
    private static func place(in head: [UInt8]) -> String? {
        let text = String(decoding: head, as: UTF8.self)
        guard let match = text.firstMatch(of: /MASTER_LOG_FILE='([^']+)', MASTER_LOG_POS=([0-9]+);/) else { return nil }
        return "\(match.1):\(match.2)"
    }
}
