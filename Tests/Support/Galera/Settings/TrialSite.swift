import Foundation
import Synchronization

/// A Galera cluster whose owner has given it some trials' settings.
struct TrialSite: Sendable {
    let cluster: GaleraCluster
    private(set) var trials: [SettingTrial] = []
    private let files: TrialFiles
    /// Each node's option file without any trial.
    private let plainOptions: [String]

    init(_ cluster: GaleraCluster, files: TrialFiles) throws {
        self.cluster = cluster
        self.files = files
        plainOptions = try cluster.nodes.map { try String(contentsOfFile: $0.folder + "/my.cnf", encoding: .utf8) }
        for node in cluster.nodes { node.hasUnusualDefaults.store(true, ordering: .relaxed) }
    }

    /// Rewrites the option files. The option file of `bridge prepare` still has the last word.
    mutating func configure(_ trials: [SettingTrial]) throws {
        self.trials = trials
        let lines: [TrialSetting.Place: [String]] =
            Dictionary(grouping: trials.flatMap(\.settings), by: \.place).mapValues { $0.map(\.line) }
        for (node, plain) in zip(cluster.nodes, plainOptions) {
            var server: [String] = lines[.server] ?? []
            if let options = lines[.provider], let own = plain.firstMatch(of: /wsrep_provider_options="(.*)"/) {
                let names: [Substring] = options.map { $0.prefix { $0 != "=" } }
                let kept: [Substring] = own.1.split(separator: ";").filter { !names.contains($0.prefix { $0 != "=" }) }
                server.append("wsrep_provider_options=\"\((kept.map(String.init) + options).joined(separator: ";"))\"")
            }
            if let globals = lines[.global] {
                try globals.map { "SET GLOBAL \($0);\n" }.joined()
                    .write(toFile: node.folder + "/init.sql", atomically: true, encoding: .utf8)
                server.append("init_file=\(node.folder)/init.sql")
            }
            var text: String = plain.replacing("!includedir", with: (server + ["!includedir"]).joined(separator: "\n"))
            for case (.transfer(let group), let options) in lines {
                text += (["[\(group)]"] + options).joined(separator: "\n") + "\n"
            }
            try createFolders(of: node)
            try expand(text, for: node).write(toFile: node.folder + "/my.cnf", atomically: true, encoding: .utf8)
        }
    }

    /// Installs and bootstraps the cluster. The other nodes start from a copy of the first, which saves state transfers.
    func create() throws {
        let first: GaleraNode = cluster.nodes[0]
        let format: [String] = trials.filter(\.isFormat).flatMap(\.settings).map(\.line)
        try erase(first)
        try Lab.run("cp", ["-a", GaleraTemplate.bare(format: format) + "/.", first.data])
        for trial in trials {
            let folder: String = expand(String(trial.settings[0].line.drop { $0 != "$" }), for: first)
            for file in try FileManager.default.contentsOfDirectory(atPath: first.data)
            where trial.movedFiles.contains(where: file.hasPrefix) {
                try FileManager.default.moveItem(atPath: "\(first.data)/\(file)", toPath: "\(folder)/\(file)")
            }
        }
        try first.start(joining: [])
        try first.waitUntilSynced()
        guard cluster.nodes.count > 1 else { return }
        try first.stop()
        for node in cluster.nodes.dropFirst() {
            try node.wipe()
            try Lab.run("cp", ["-a", first.data + "/.", node.data])
            try Lab.run("cp", ["-a", outside(first) + "/.", outside(node)])
            try Lab.run("find", [node.folder, "(", "-name", "*-bin.*", "-o", "-name", "*.cache", ")", "-delete"])
        }
        try cluster.start()
    }

    /// Removes all data of a stopped node.
    func erase(_ node: GaleraNode) throws {
        try node.wipe()
        try FileManager.default.removeItem(atPath: outside(node))
        try createFolders(of: node)
    }

    /// Moves the data of a stopped node aside, and returns a function that puts it back.
    func setAside(_ node: GaleraNode) throws -> () throws -> Void {
        let folders: [String] = [node.data, outside(node)]
        for folder in folders { try Lab.run("cp", ["-a", folder, folder + ".aside"]) }
        try erase(node)
        return {
            for folder in folders {
                try FileManager.default.removeItem(atPath: folder)
                try FileManager.default.moveItem(atPath: folder + ".aside", toPath: folder)
            }
        }
    }

    /// The folder that `$NODE` stands for.
    private func outside(_ node: GaleraNode) -> String { node.folder + "/own" }

    private func expand(_ text: String, for node: GaleraNode) -> String {
        files.expand(text).replacingOccurrences(of: "$NODE", with: outside(node))
    }

    private func createFolders(of node: GaleraNode) throws {
        let names: [Substring] = trials.flatMap(\.settings).compactMap { $0.line.firstMatch(of: /\$NODE\/(\w+)/)?.1 }
        for name in names + [""] {
            try FileManager.default.createDirectory(
                atPath: "\(outside(node))/\(name)", withIntermediateDirectories: true)
        }
    }
}
