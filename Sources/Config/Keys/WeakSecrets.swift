import Foundation

/// Recognises keys, secrets and tokens that others could guess, or that are probably not what their file's author meant.
enum SecretStrength {
    private static let distinctCharactersMin: Int = 6
    private static let placeholderWords: [String] = ["changeme", "change_me", "change-me", "replace", "example"]

    /// Why `text` is a bad secret, as the end of a sentence; nil if it is a good one.
    static func weakness(of text: String, lengthMin: Int) -> String? {
        let bytes: [UInt8] = Array(text.utf8)
        if text.hasPrefix("-----") { return "is the header of a PEM file, which everyone knows" }
        if [";", "//", "/*", "-- ", "["].contains(where: text.hasPrefix) {
            return "looks like a comment or a heading, but only lines that begin with # are skipped"
        }
        if text.contains(where: \.isNewline) { return "has several lines" }
        if text.contains(where: \.isWhitespace) { return "has spaces, so it may be a comment" }
        if bytes.count < lengthMin { return "is shorter than \(lengthMin) characters" }
        if ["{{", "${", "<", "%("].contains(where: text.hasPrefix)
            || placeholderWords.contains(where: text.lowercased().contains)
        {
            return "looks like a placeholder"
        }
        let steps: Int = zip(bytes, bytes.dropFirst()).count { abs(Int($0) - Int($1)) == 1 }
        let repeats: Bool = (1...bytes.count / 2).contains { bytes.dropFirst($0).elementsEqual(bytes.dropLast($0)) }
        return repeats || steps * 5 > bytes.count * 4 || Set(bytes).count < distinctCharactersMin
            ? "is not random" : nil
    }
}

/// A weak or ambiguous key, secret or token. A new node refuses to start with one. An existing node raises an alarm,
/// because its data and its peers still depend on it.
package struct WeakSecret: Sendable, Equatable {
    package let setting: String
    /// What is wrong, and in which file. It never quotes the secret.
    let reason: String
    /// How a running cluster gets rid of it.
    let steps: String

    package var refusal: String { "\(setting): \(reason). Make a new one with: openssl rand -hex 32" }
    package var alarm: String { "\(setting): \(reason). \(steps)" }
}

extension Configuration {
    private static let tokenLengthMin: Int = 16
    private static let manual: String = "/usr/share/doc/wolfscale/docs"

    /// Reads the files; blocks. An unreadable file is not weak: its user reports that.
    package var weakSecrets: [WeakSecret] { weakKeys + weakClusterSecrets + weakTokens }

    /// Only the first key of a file encrypts. The others may be weak ones that older data needs.
    package var weakKeys: [WeakSecret] {
        let files: [(KeyRing.Source, String?)] = [(.node, node.encryptionKeyFile), (.backup, backup.encryptionKeyFile)]
        return files.compactMap { source, path in
            guard let path, let reason = EncryptionKeyFile(path: path, source: source).weaknessOfFirstKey() else {
                return nil
            }
            return WeakSecret(
                setting: source.rawValue, reason: reason,
                steps: "On each host, put a key from `openssl rand -hex 32` before the file's content, and reload the "
                    + "agent; see \(Self.manual)/run/security.md#rotate-a-key")
        }
    }

    /// Every line of the file is trusted, so none may be weak.
    private var weakClusterSecrets: [WeakSecret] {
        guard let path = cluster.secretFile, let reason = EncryptionKeyFile.weaknessOfAnySecret(in: path) else {
            return []
        }
        return [
            WeakSecret(
                setting: "cluster.secret_file", reason: reason,
                steps: "Whoever guesses it can act as a member. Rotate it to a secret from `openssl rand -hex 32`; see "
                    + "\(Self.manual)/cluster/formation.md#the-shared-secret")
        ]
    }

    private var weakTokens: [WeakSecret] {
        let (admin, monitor): (String?, String?) = (try? apiToken(), try? apiMonitorToken())
        let tokens: [(setting: String, path: String?, text: String?)] = [
            ("api.token_file", api.tokenFile, admin), ("api.monitor_token_file", api.monitorTokenFile, monitor),
        ]
        return tokens.enumerated().compactMap { index, token in
            guard let path = token.path, let text = token.text else { return nil }
            let shared: String? =
                index == 1 && text == admin ? "is also that of api.token_file, so it has that role" : nil
            guard let weakness = SecretStrength.weakness(of: text, lengthMin: Self.tokenLengthMin) ?? shared else {
                return nil
            }
            return WeakSecret(
                setting: token.setting, reason: "the token in \(path) \(weakness)",
                steps: "Replace it by one from `openssl rand -hex 32`, give that to its users, and restart the agent")
        }
    }
}
