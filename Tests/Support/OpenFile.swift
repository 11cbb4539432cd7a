import Foundation

/// A file that this process has open, even if it is unlinked.
public struct OpenFile {
    public let mode: mode_t
    public let content: Data

    public func contains(_ text: String) -> Bool { content.range(of: Data(text.utf8)) != nil }

    public static func all(in directory: String) throws -> [OpenFile] {
        try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").compactMap { number in
            let link: String = "/proc/self/fd/\(number)"
            var status = stat()
            // Other tests close their descriptors meanwhile.
            guard let path = try? FileManager.default.destinationOfSymbolicLink(atPath: link),
                path.hasPrefix(directory + "/"), stat(link, &status) == 0
            else { return nil }
            return OpenFile(
                mode: status.st_mode & 0o777, content: try FileHandle(forReadingAtPath: link)?.readToEnd() ?? Data())
        }
    }
}
