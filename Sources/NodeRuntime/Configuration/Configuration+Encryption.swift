import Foundation
import ReplicatedLog

/// Which keys protect what this host stores.
extension Configuration {
    /// The keys of the log's files, the one for new entries first; none: they are not encrypted.
    ///
    /// A server that encrypts its tables with keys from a file shares them, so that rows are protected in the log as they are there.
    package func logSecrets() throws(ConfigurationError) -> [String] {
        if let path = node.encryptionKeyFile { return try Self.keys(in: path) }
        guard database.managed, let path = serverKeyFile else { return [] }
        let lines = try Self.lines(of: path, key: "file_key_management_filename in database.server_options")
        guard let password = try serverKeyFilePassword() else { return lines }
        // An encrypted key file protects nothing without its password.
        return [lines.joined(separator: "\n") + "\n" + password]
    }

    /// The key of new backups, and those of older ones; nil when they are not encrypted.
    ///
    /// - Parameter keyFile: Instead of the configured one.
    package func backupSecrets(keyFile: String? = nil) throws(ConfigurationError) -> (
        newest: String, earlier: [String]
    )? {
        if let keyFile {
            return (try Self.secret(in: keyFile, key: "--key-file"), try Self.lines(of: keyFile, key: "--key-file"))
        }
        if let path = backup.encryptionKeyFile {
            return (try Self.secret(in: path, key: "backup.encryption_key_file"), [])
        }
        guard let path = node.encryptionKeyFile else { return nil }
        let keys = try Self.keys(in: path)
        return (keys[0], Array(keys.dropFirst()))
    }

    /// Why rows may lie in clear beside an encrypted database; nil when they don't.
    var unencryptedWarning: String? {
        let isOn = { (name: String) in
            let value = ServerOptions.value(of: name, in: database.serverOptions)?.uppercased()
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

    private var serverKeyFile: String? { option("file_key_management_filename") }

    private func serverKeyFilePassword() throws(ConfigurationError) -> String? {
        guard let value = option("file_key_management_filekey") else { return nil }
        guard value.uppercased().hasPrefix("FILE:") else { return value }
        return try Self.lines(
            of: String(value.dropFirst("FILE:".count)), key: "file_key_management_filekey in database.server_options"
        ).joined(separator: "\n")
    }

    private func option(_ name: String) -> String? {
        ServerOptions.value(of: name, in: database.serverOptions)?.trimmingCharacters(in: ["'", "\""])
    }

    private static func keys(in path: String) throws(ConfigurationError) -> [String] {
        let keys = try lines(of: path, key: "node.encryption_key_file")
        if let short = keys.first(where: { $0.utf8.count < 32 }) {
            throw ConfigurationError(
                "node.encryption_key_file: a key in \(path) has \(short.utf8.count) characters, and needs 32; make one with: "
                    + "openssl rand -hex 32")
        }
        return keys
    }

    /// Without comments and empty lines. Not always text: an encrypted key file of MariaDB is not.
    private static func lines(of path: String, key: String) throws(ConfigurationError) -> [String] {
        let content: Data
        do { content = try Data(contentsOf: URL(fileURLWithPath: path)) } catch {
            throw ConfigurationError("\(key): \(path) cannot be read: \(error.localizedDescription)")
        }
        let text = String(data: content, encoding: .utf8) ?? content.base64EncodedString()
        let lines = text.split(whereSeparator: \.isNewline).map { $0.trimmingCharacters(in: .whitespaces) }
            .filter { !$0.isEmpty && !$0.hasPrefix("#") }
        guard !lines.isEmpty else { throw ConfigurationError("\(key): \(path) is empty") }
        return lines
    }
}
