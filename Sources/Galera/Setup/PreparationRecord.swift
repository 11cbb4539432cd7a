import Config
import Foundation
import MariaDBClient
import Platform
import Probes

/// What `wolfscale bridge prepare` has changed over all its runs, so that `--undo` can reverse it.
struct PreparationRecord: Codable, Equatable {
    struct Entry: Codable, Equatable {
        /// The `host:port` of the node.
        var node: String
        var summary: String
        var undo: [SQL]

        var isSetting: Bool { undo.first?.text.hasPrefix("SET GLOBAL") == true }
        var isNewAccount: Bool { undo.first?.text.hasPrefix("DROP USER") == true }
    }

    /// The ``name(of:)`` of the prepared cluster.
    var cluster: String
    var domain: UInt32
    /// Whether the changes gave the cluster's transactions other GTIDs.
    var changesGTIDs: Bool = false
    /// The changes, oldest first. Each is recorded before it is made.
    var changes: [Entry] = []
    /// The ids that the nodes had while `wolfscale bridge create` or `join` set them up. Each start gives a node a new one.
    var runsBeforeSetup: Set<String>?

    /// The cluster's UUID. An ordinary server gets its id only by being prepared, so its address stands for it.
    static func name(of node: SurveyedNode) -> String { node.seen.isOrdinaryServer ? node.name : node.seen.stateID }

    func describes(_ node: SurveyedNode) -> Bool { cluster == Self.name(of: node) }

    static func path(_ configuration: Configuration) -> String { configuration.node.dataDirectory + "/prepared.json" }

    /// Returns nil if nothing is recorded.
    static func load(_ configuration: Configuration) throws(CLIError) -> PreparationRecord? {
        let path = path(configuration)
        guard FileManager.default.fileExists(atPath: path) else { return nil }
        do { return try JSONDecoder().decode(Self.self, from: Data(contentsOf: URL(filePath: path))) } catch {
            throw CLIError(
                "cannot read \(path), the record of earlier changes: \(error). Use sudo, or move it aside, after which --undo cannot revert those changes"
            )
        }
    }

    func save(_ configuration: Configuration) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        // The agent's user must be able to enter the parents that root creates.
        try DurableFile.makeDirectory(DurableFile.parent(of: configuration.node.dataDirectory), mode: 0o755)
        try DurableFile.makeDirectoryInheritingOwner(configuration.node.dataDirectory)
        try DurableFile.write(Array(try encoder.encode(self)), to: Self.path(configuration))
        DurableFile.giveToOwnerOfFolder(Self.path(configuration))
    }
}
