import Cryptography
import Foundation
import Platform

/// A file with one key on each line. Empty lines and lines that begin with `#` are skipped.
struct EncryptionKeyFile {
    let path: String
    let source: KeyRing.Source

    private typealias Line = (number: Int, text: String)
    private static let keyBytesMin = 32
    /// MariaDB ignores the rest of a longer password.
    private static let passwordBytesMax = 256

    /// - Parameter serverOptions: mariadbd's options, which say how its key file is encrypted.
    func entries(_ serverOptions: [String]) throws(ConfigurationError) -> [KeyRing.Entry] {
        let content = try Self.read(path)
        if source != .server, let rotated = rotatedBinaryEntries(content) { return rotated }
        let lines = try Self.requireLines(content, of: path)
        switch source {
        case .node: return try Self.requireLength(lines, of: path).map(entry)
        case .backup: return try backupEntries(lines, text: Self.text(of: content))
        case .server: return try serverEntries(content, serverOptions)
        }
    }

    /// Reads a file whose every line is a secret of the minimum length.
    static func secrets(in path: String) throws(ConfigurationError) -> [String] {
        try requireLength(requireLines(read(path), of: path), of: path).map(\.text)
    }

    /// Why the key that encrypts is a bad one; nil if it is good, or the file is unusable.
    func weaknessOfFirstKey() -> String? {
        guard let content = try? Self.read(path) else { return nil }
        if Self.isBinary(content) {
            guard let line = Self.linesBeforeBinary(content).first?.line else { return Self.binaryFile(path) }
            return Self.weakness(of: line, in: path)
        }
        guard let line = Self.lines(of: content).first else { return nil }
        // A backup key file that does not begin with a key is one key as a whole.
        return source == .backup && !Self.isBackupKey(line) ? nil : Self.weakness(of: line, in: path)
    }

    /// Why a line of a file of secrets is a bad one; nil if all are good, or the file is unusable.
    static func weaknessOfAnySecret(in path: String) -> String? {
        guard let content = try? read(path) else { return nil }
        return isBinary(content)
            ? binaryFile(path) : lines(of: content).lazy.compactMap { weakness(of: $0, in: path) }.first
    }

    private static func weakness(of line: Line, in path: String) -> String? {
        SecretStrength.weakness(of: line.text, lengthMin: keyBytesMin).map { "line \(line.number) of \(path) \($0)" }
    }

    private static func binaryFile(_ path: String) -> String {
        "\(path) is binary, and an editor may damage it. To keep this key, replace the content by the output of `base64 -w0 \(path)`"
    }

    /// The keys of a binary file before which lines of keys were put, as a rotation does; nil for any other file.
    private func rotatedBinaryEntries(_ content: Data) -> [KeyRing.Entry]? {
        let added: [(line: Line, rest: Data)] = Self.isBinary(content) ? Self.linesBeforeBinary(content) : []
        guard let (last, binary) = added.last else { return nil }
        // Earlier releases used the whole file as one key, and an editor may have added a line break.
        let earlier: [Data] = [content] + added.dropLast().map(\.rest) + [binary.dropLast()]
        return added.map { entry($0.line) } + [entry((last.number + 1, binary.base64EncodedString()))]
            + earlier.map {
                KeyRing.Entry(
                    key: MasterKey(secret: $0.base64EncodedString()), source: source, location: path, isLegacy: true)
            }
    }

    /// The keys in the lines of ASCII text with which a binary file begins, each with the bytes that follow it.
    private static func linesBeforeBinary(_ content: Data) -> [(line: Line, rest: Data)] {
        var (rest, number): (Data, Int) = (content, 0)
        var found: [(line: Line, rest: Data)] = []
        while let end = rest.firstIndex(of: UInt8(ascii: "\n")), rest[..<end].allSatisfy({ $0 < 0x7F }) {
            let text: String = String(decoding: rest[..<end], as: UTF8.self).trimmingCharacters(
                in: .whitespacesAndNewlines)
            (rest, number) = (rest[(end + 1)...], number + 1)
            if text.utf8.count >= keyBytesMin, !text.hasPrefix("#") { found.append(((number, text), rest)) }
        }
        return found
    }

    private static func isBinary(_ content: Data) -> Bool { String(data: content, encoding: .utf8) == nil }

    /// The first line of a PEM file is long enough for a key, but is not secret.
    private static func isBackupKey(_ line: Line) -> Bool {
        line.text.utf8.count >= keyBytesMin && !line.text.hasPrefix("-----")
    }

    private static func requireLines(_ content: Data, of path: String) throws(ConfigurationError) -> [Line] {
        let lines = lines(of: content)
        guard !lines.isEmpty else {
            throw ConfigurationError("\(path) has no key; make one with: openssl rand -hex 32")
        }
        return lines
    }

    private static func requireLength(_ lines: [Line], of path: String) throws(ConfigurationError) -> [Line] {
        if let short = lines.first(where: { $0.text.utf8.count < keyBytesMin }) { throw tooShort(short, of: path) }
        return lines
    }

    private func entry(_ line: Line) -> KeyRing.Entry {
        KeyRing.Entry(key: MasterKey(secret: line.text), source: source, location: "\(path):\(line.number)")
    }

    private static func tooShort(_ line: Line, of path: String) -> ConfigurationError {
        ConfigurationError(
            "the key in line \(line.number) of \(path) has \(line.text.utf8.count) characters, and needs "
                + "\(Self.keyBytesMin); make one with: openssl rand -hex 32")
    }

    /// Earlier releases used the whole file as one key, whatever it held. That key is still found after lines are added above or
    /// below it.
    private func backupEntries(_ lines: [Line], text: String) throws(ConfigurationError) -> [KeyRing.Entry] {
        let raw = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        func joined(_ first: Int, _ last: Int) -> KeyRing.Entry? {
            let secret = text[raw[first].startIndex..<raw[last].endIndex].trimmingCharacters(
                in: .whitespacesAndNewlines)
            guard secret.utf8.count >= Self.keyBytesMin, secret.contains(where: \.isNewline) else { return nil }
            return KeyRing.Entry(
                key: MasterKey(secret: secret), source: source, location: "\(path):\(first + 1)-\(last + 1)",
                isLegacy: true)
        }
        let filled = raw.indices.filter { !raw[$0].allSatisfy(\.isWhitespace) }
        let (first, last) = (filled.first ?? 0, filled.last ?? 0)
        var keys = lines.prefix(while: Self.isBackupKey).map(entry)
        if keys.count < lines.count, var rest = joined(lines[keys.count].number - 1, last) {
            rest.isLegacy = false
            keys.append(rest)
        }
        guard !keys.isEmpty else { throw Self.tooShort(lines[0], of: path) }
        let later = lines.drop(while: Self.isBackupKey).filter(Self.isBackupKey).map { line in
            var key = entry(line)
            key.isLegacy = true
            return key
        }
        return keys + later + filled.flatMap { [joined($0, last), joined(first, $0)] }.compactMap(\.self)
    }

    private func serverEntries(_ content: Data, _ options: [String]) throws(ConfigurationError) -> [KeyRing.Entry] {
        let option = { (name: String) in MariaDBOptionFileBuilder.value(of: "file_key_management_" + name, in: options)
        }
        guard var password = option("filekey") else { return Self.lines(of: content).map(entry) }
        var legacyPassword = password
        if password.uppercased().hasPrefix("FILE:") {
            let file = try Self.read(String(password.dropFirst("FILE:".count)))
            password = String(decoding: file.prefix(Self.passwordBytesMax), as: UTF8.self).trimmingCharacters(
                in: .newlines)
            legacyPassword = Self.lines(of: file).map(\.text).joined(separator: "\n")
        }
        let plain =
            password.isEmpty
            ? Array(content)
            : PasswordEncryptedFile.decrypt(
                Array(content), password: password, digest: option("digest") ?? "sha1",
                iterations: option("use_pbkdf2").flatMap { Int32($0) } ?? 0)
        let lines = Self.lines(of: Data(String(decoding: plain ?? [], as: UTF8.self).utf8))
        guard lines.first?.text.starts(with: /\d+;/) == true else {
            throw ConfigurationError("\(path) cannot be decrypted; check file_key_management_filekey")
        }
        let legacy = MasterKey(secret: (Self.lines(of: content).map(\.text) + [legacyPassword]).joined(separator: "\n"))
        return lines.map(entry) + [KeyRing.Entry(key: legacy, source: source, location: path, isLegacy: true)]
    }

    private static func read(_ path: String) throws(ConfigurationError) -> Data {
        do { return try Data(contentsOf: URL(fileURLWithPath: path)) } catch {
            throw ConfigurationError(
                """
                \(path) cannot be read: \(error.readableReason). Check the path, and that the agent's user may \
                read the file
                """)
        }
    }

    /// A binary file counts as one line of Base64.
    private static func text(of content: Data) -> String {
        String(data: content, encoding: .utf8) ?? content.base64EncodedString()
    }

    private static func lines(of content: Data) -> [Line] {
        text(of: content).split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated()
            .map { (number: $0.offset + 1, text: $0.element.trimmingCharacters(in: .whitespaces)) }
            .filter { !$0.text.isEmpty && !$0.text.hasPrefix("#") }
    }
}

extension Configuration {
    /// The secrets in `cluster.secret_file`, one for each line; nil if no file is named.
    package func clusterSecrets() throws(ConfigurationError) -> [String]? {
        guard let path = cluster.secretFile else { return nil }
        do { return try EncryptionKeyFile.secrets(in: path) } catch {
            throw ConfigurationError("cluster.secret_file: \(error)")
        }
    }
}
