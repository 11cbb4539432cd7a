import Config
import ControlPlaneSupport
import DiskSimulation
import Foundation
import Platform
import Replication

/// The log and the state of an agent's host at one moment. Exports of orphans are not part of it.
@NodeLoop
package struct ModelHostSnapshot {
    let host: TestHost
    private let disk: SimulatedDisk
    private let values: [String: [UInt8]]
    private let files: [String: Data]

    private static let fileNames: [String] = ["resync.json", "drill.json", "state/delay.json"]

    init(of host: TestHost) throws {
        self.host = host
        disk = host.disk.restarted()
        values = try host.store.allValues()
        let directory: String = host.configuration.node.dataDirectory
        files = Dictionary(
            uniqueKeysWithValues: Self.fileNames.compactMap { name in
                FileManager.default.contents(atPath: "\(directory)/\(name)").map { (name, $0) }
            })
    }

    func restore() throws {
        host.disk = disk.restarted()
        for key in Set(try host.store.allValues().keys).union(values.keys) { try host.store.set(key, to: values[key]) }
        for name in Self.fileNames {
            let path: String = "\(host.configuration.node.dataDirectory)/\(name)"
            if let data = files[name] { try data.write(to: URL(filePath: path)) } else { unlink(path) }
        }
    }
}
