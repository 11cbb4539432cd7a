import Foundation
import NodeRuntime
import WANLink

/// Tells one state of a file from another.
package struct FileStamp: Sendable, Equatable {
    var changed: Date?
    var bytes: UInt64?
    var number: UInt64?
}

extension FileStamp {
    /// nil for one that is not there; what cannot be looked at counts as gone. Blocks.
    init?(_ path: String) {
        do {
            let attributes = try FileManager.default.attributesOfItem(atPath: path)
            changed = attributes[.modificationDate] as? Date
            bytes = (attributes[.size] as? NSNumber)?.uint64Value
            number = (attributes[.systemFileNumber] as? NSNumber)?.uint64Value
        } catch { return nil }
    }
}

extension TLSFiles {
    /// nil for one that is not there. Blocks.
    var stamps: [FileStamp?] { [ca, certificate, privateKey].map { FileStamp($0) } }
}

/// Files that cannot be used may just be half replaced. They are worth a message when they are still the same at the next look, and
/// only once.
struct UnusableFiles {
    private var stamps: [FileStamp?]?
    private var isReported = false

    /// - Returns: whether to report it now.
    mutating func found(_ stamps: [FileStamp?]) -> Bool {
        guard stamps == self.stamps else {
            (self.stamps, isReported) = (stamps, false)
            return false
        }
        defer { isReported = true }
        return !isReported
    }

    mutating func areGone() { self = UnusableFiles() }
}
