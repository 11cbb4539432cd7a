import Foundation

/// The manual as it lies in the repository. The package installs it with the same paths below `installed`.
enum ManualPages {
    static let installed = "/usr/share/doc/wolfscale/"
    static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("../../..")
        .standardizedFileURL

    static func read(_ path: String) throws -> String {
        try String(contentsOf: root.appendingPathComponent(path), encoding: .utf8)
    }

    /// - Returns: The paths of all files below `folder` with this ending.
    static func files(in folder: String, ending: String) -> [String] {
        let found = FileManager.default.enumerator(atPath: root.appendingPathComponent(folder).path)
        return (found?.compactMap { $0 as? String } ?? []).filter { $0.hasSuffix(ending) }.map { "\(folder)/\($0)" }
            .sorted()
    }

    /// - Parameter target: a path from the repository's root, with a heading or without: `docs/a.md#its-heading`.
    static func exists(_ target: String) -> Bool {
        let parts = target.split(separator: "#", maxSplits: 1).map(String.init)
        guard let path = parts.first, FileManager.default.fileExists(atPath: root.appendingPathComponent(path).path)
        else { return false }
        guard parts.count == 2 else { return true }
        do { return headings(try read(path)).contains(parts[1]) } catch { return false }
    }

    /// As GitHub names them in links.
    private static func headings(_ page: String) -> Set<String> {
        Set(
            withoutCode(page).split(separator: "\n").filter { $0.hasPrefix("#") }.map { line in
                line.drop { $0 == "#" }.dropFirst().lowercased().filter {
                    $0.isLetter || $0.isNumber || "-_ ".contains($0)
                }.replacing(" ", with: "-")
            })
    }

    static func withoutCode(_ page: String) -> String {
        page.components(separatedBy: "```").enumerated().filter { $0.offset.isMultiple(of: 2) }.map(\.element).joined()
    }
}
