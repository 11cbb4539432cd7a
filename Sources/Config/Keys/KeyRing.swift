import Cryptography
import Foundation
import Platform
import ReplicatedLog

/// The master keys of all configured key files. Any of them decrypts the log and the backups; their order decides which encrypts.
package struct KeyRing: Sendable {
    package enum Source: String, Sendable, CaseIterable {
        case node = "node.encryption_key_file"
        case backup = "backup.encryption_key_file"
        /// A server that encrypts its tables shares its keys, so that rows are protected in the log as they are there.
        case server = "file_key_management_filename"
    }

    package struct Entry: Sendable {
        package let key: MasterKey
        package let source: Source
        /// The file and line of the key, for display.
        package let location: String
        /// Whether this is several lines or a whole file, which earlier releases used as one key. Such a key only decrypts.
        package var isLegacy = false
    }

    package private(set) var entries: [Entry] = []
    /// The errors of the key files that could not be read.
    package private(set) var problems: [Source: ConfigurationError] = [:]
    private let dataDirectory: String

    /// Reads the files; blocks.
    ///
    /// - Parameter backupKeyFile: Replaces `backup.encryption_key_file`.
    package init(_ configuration: Configuration, backupKeyFile: String? = nil) {
        dataDirectory = configuration.node.dataDirectory
        let paths: [Source: String?] = [
            .node: configuration.node.encryptionKeyFile,
            .backup: backupKeyFile ?? configuration.backup.encryptionKeyFile, .server: configuration.serverKeyFile,
        ]
        for source in Source.allCases {
            guard case let path?? = paths[source] else { continue }
            let setting = source == .backup && backupKeyFile != nil ? "--key-file" : source.rawValue
            do {
                entries += try EncryptionKeyFile(path: path, source: source).entries(
                    configuration.database.serverOptions)
            } catch { problems[source] = ConfigurationError("\(setting): \(error)") }
        }
        entries += savedLegacyKey()
    }

    package var all: [MasterKey] { entries.map(\.key) }

    private func keys(from source: Source) -> [MasterKey] {
        entries.filter { $0.source == source && !$0.isLegacy }.map(\.key)
    }

    /// The keys of the sources in that order. Throws if the first configured one is unreadable: no other may encrypt in its place.
    private func preferring(_ sources: [Source]) throws(ConfigurationError) -> [MasterKey] {
        for source in sources.prefix(while: { keys(from: $0).isEmpty }) {
            if let problem = problems[source] { throw problem }
        }
        return sources.flatMap(keys)
    }

    /// The key for new log entries; nil if they are not encrypted.
    package func logKey() throws(ConfigurationError) -> MasterKey? { try preferring([.node, .server]).first }

    /// The keys that may encrypt new backups, the preferred one first.
    package func backupKeys() throws(ConfigurationError) -> [MasterKey] { try preferring([.backup, .node]) }

    package func logCipher() throws(ConfigurationError) -> LogCipher? {
        let active = try logKey()
        return entries.isEmpty ? nil : LogCipher(active: active, others: all)
    }

    /// How many segments of this host's log need each key; blocks.
    package func logUsage(_ depth: LogInspector.ScanDepth) throws(WALError) -> [MasterKeyID?: Int] {
        let directory = dataDirectory + "/wal"
        guard FileManager.default.isReadableFile(atPath: directory) else { return [:] }
        return try LogInspector(directory: directory).keyUsage(depth)
    }

    /// Throws if the log cannot be written or read with these keys; blocks.
    package func checkLog(_ depth: LogInspector.ScanDepth) throws {
        _ = try logKey()
        for case let id? in try logUsage(depth).keys where !all.contains(where: { $0.id == id }) {
            throw WALError.unknownKey(path: dataDirectory + "/wal", key: id)
        }
    }

    // MARK: Logs that earlier releases encrypted

    private var legacyKeyPath: String { dataDirectory + "/legacy-log-key" }

    /// Earlier releases derived the log's key from the ciphertext of MariaDB's encrypted key file, which changes whenever a key is
    /// added. This saves that key once, wrapped with each key inside the file.
    package func saveLegacyKey() throws(CLIError) {
        guard let legacy = entries.first(where: { $0.source == .server && $0.isLegacy }),
            !FileManager.default.fileExists(atPath: legacyKeyPath)
        else { return }
        let lines = keys(from: .server).map { Data($0.wrap(legacy.key)).base64EncodedString() + "\n" }
        try DurableFile.write(lines.joined(), to: legacyKeyPath)
    }

    private func savedLegacyKey() -> [Entry] {
        for line in FileManager.default.contents(atPath: legacyKeyPath)?.split(separator: UInt8(ascii: "\n")) ?? [] {
            guard let wrapped = Data(base64Encoded: line), let key = all.compactMap({ $0.unwrap(Array(wrapped)) }).first
            else { continue }
            return [Entry(key: key, source: .server, location: legacyKeyPath, isLegacy: true)]
        }
        return []
    }
}

extension Configuration {
    package func logOptions() throws(ConfigurationError) -> Log.Options {
        var options = Log.Options()
        options.cipher = try KeyRing(self).logCipher()
        options.segmentBytesMax = wal.segmentSizeMB << 20
        options.fsync = wal.fsync
        // A peer may fill its whole flow-control window before any of it is written to disk.
        options.queueBytesMax = max(64 << 20, (link.windowMB << 20) + ReplicatedLog.batchBytesMax)
        return options
    }

    fileprivate var serverKeyFile: String? {
        database.managed
            ? MariaDBOptionFileBuilder.value(of: "file_key_management_filename", in: database.serverOptions) : nil
    }

    /// A warning if the database is encrypted but the log or the backups are not; otherwise nil.
    var unencryptedWarning: String? {
        let isOn = { (name: String) in
            let value = MariaDBOptionFileBuilder.value(of: name, in: database.serverOptions)?.uppercased()
            return value.map { !["OFF", "0"].contains($0) } ?? false
        }
        guard database.managed, isOn("innodb_encrypt_tables") || isOn("encrypt_binlog") else { return nil }
        let isLogOpen = node.encryptionKeyFile == nil && serverKeyFile == nil
        let areBackupsOpen =
            backup.destination != nil && backup.encryptionKeyFile == nil && node.encryptionKeyFile == nil
        let open = [isLogOpen ? "the log" : nil, areBackupsOpen ? "the backups" : nil].compactMap(\.self)
        guard !open.isEmpty else { return nil }
        return
            "the database is encrypted, but not \(open.joined(separator: " and ")); set node.encryption_key_file on all hosts"
    }
}
