import DataTransfer
import Foundation
import Synchronization

/// The receiving end of a copy: how far it has come, over all its connections.
final class SiteCopyIntake: Sendable {
    private struct State {
        var receivedBytes: UInt64 = 0
        var writtenBytes: UInt64 = 0
        var beginning: SiteCopyBeginning?
        var isComplete = false
    }

    private let state = Mutex(State())
    private let writer: SiteCopyWriter

    init(_ writer: SiteCopyWriter) { self.writer = writer }

    /// Where the copy goes on after a cut.
    var receivedBytes: UInt64 { state.withLock { $0.receivedBytes } }
    var writtenBytes: UInt64 { state.withLock { $0.writtenBytes } }
    var beginning: SiteCopyBeginning? { state.withLock { $0.beginning } }
    var isComplete: Bool { state.withLock { $0.isComplete } }

    /// Returns when everything has come, or the connection has ended.
    func take(from source: some ByteSource) throws {
        while let (frame, bytes) = try SiteCopyFrame.read(from: Line(source: source)) {
            switch frame {
            case .beginning(let beginning):
                // Nothing is removed before the other site has begun.
                try writer.begin(beginning)
                state.withLock { $0.beginning = beginning }
            case .failed(let reason): throw CopyError(reason)
            case .objects, .rows, .localRows, .end: try writer.write(frame)
            }
            state.withLock { state in
                state.receivedBytes += UInt64(bytes)
                if case .rows(let statement) = frame { state.writtenBytes += UInt64(statement.count) }
                if case .localRows(let statement) = frame { state.writtenBytes += UInt64(statement.count) }
                if case .end = frame { state.isComplete = true }
            }
            if isComplete { return }
        }
    }
}

/// Whatever ends the line: the copy goes on over the next one.
private struct Line<Source: ByteSource>: ByteSource {
    let source: Source

    func read(exactly count: Int) throws -> [UInt8] {
        do { return try source.read(exactly: count) } catch is CopyError { return [] }
    }
}
