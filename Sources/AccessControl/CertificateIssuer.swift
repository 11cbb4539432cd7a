import ClusterCore
import Config
import Foundation
import Logging
import NIOCore
import NIOPosix
import Platform
import Replication
import Synchronization
import WANLink

/// Issues certificates to joining nodes and renews those of members. Works only on the host that has the CA's key.
package struct CertificateIssuer: Sendable {
    let files: TLSFiles
    let threads: any BlockingWorkPool
    let clock: any NodeClock
    let logger: Logger

    /// Issues a certificate in exchange for a join token.
    ///
    /// - Parameter members: The current members' IDs. Only a token made for such an ID gets a certificate in its name.
    package func answer(_ enrolment: PeerRequest.Enrolment, members: Set<String>) async -> PeerAnswer {
        do {
            let request = try NodeCSR(pem: enrolment.request)
            let secret = enrolment.secret
            let answer = try await threads.runIfActive { try issue(request, secret, members: members) }
            if case .certificate = answer {
                logger.notice("issued a certificate by token", metadata: ["id": "\(request.node)"])
            }
            return answer
        } catch let error as TLSCredentialError {
            return .refused(reason: error.description)
        } catch {
            logger.error(
                """
                cannot issue a certificate to a joining node. Check the CA's files here with `wolfscale cert show`, \
                then join that node again
                """, metadata: ["error": "\(error)"])
            return .refused(reason: "the certificate cannot be issued; the log of the node that was asked says why")
        }
    }

    /// Checks a join token without using it up. Throws the reason if it is not valid.
    ///
    /// - Returns: The only node that may use the token, or nil for any new node; and the node that has used it.
    package func bearers(ofSecret secret: [UInt8]) async throws -> (node: String?, usedBy: String?) {
        try await threads.runIfActive {
            try JoinTokenStore(folder: files.tokens).bearers(ofSecret: secret, now: clock.date)
        }
    }

    /// Renews the certificate of `member`. The caller must have authenticated as that member.
    package func renew(_ member: String, _ text: String, isWanted: Bool) async -> PeerAnswer {
        do {
            let request = try NodeCSR(pem: text)
            guard request.node == member else {
                return .refused(
                    reason: """
                        \(member) asks for \(request.node)'s certificate, but a member may renew only its own; check \
                        node.id and tls.certificate there
                        """)
            }
            let issued = try await threads.runIfActive { () -> PeerAnswer.IssuedCertificate? in
                FileManager.default.fileExists(atPath: files.caKey) ? try files.renew(request, isWanted: isWanted) : nil
            }
            // A refusal would be logged, and with an external CA all members ask each other repeatedly.
            guard let issued else { return .tryLater(reason: "it does not have the CA's key") }
            logger.notice("renewed a member's certificate", metadata: ["id": "\(member)"])
            return .certificate(issued)
        } catch {
            logger.warning(
                """
                cannot renew a member's certificate. The member asks again later; if this repeats, check the CA's \
                files here with `wolfscale cert show`
                """, metadata: ["id": "\(member)", "error": "\(error)"])
            return .refused(reason: "\(error)")
        }
    }

    private func issue(
        _ request: NodeCSR, _ secret: [UInt8], members: Set<String>
    ) throws -> PeerAnswer {
        guard FileManager.default.fileExists(atPath: files.caKey) else {
            return .refused(
                reason:
                    "this node does not have the CA's key; join through the node where `wolfscale cert token` was run")
        }
        let authority = try files.loadAuthority()
        let key = request.keyDigest.hex
        let refusal = try JoinTokenStore(folder: files.tokens).redeem(
            secret: secret, node: request.node, key: key, isMember: members.contains(request.node), now: clock.date)
        if let refusal { return .refused(reason: refusal) }
        return .certificate(
            PeerAnswer.IssuedCertificate(certificate: try authority.issue(request), ca: try files.trustedAuthorities()))
    }
}

/// The join tokens issued on this machine, one file each. Only the digest of a secret is stored. `wolfscale cert token`
/// adds tokens, and the agent redeems them.
package struct JoinTokenStore: Sendable {
    struct Entry: Codable, Equatable {
        var digest: String
        var expires: Date
        /// The only node that may use the token; nil for any new node.
        var node: String?
        /// The digest of the key for which the token was redeemed.
        var usedFor: String?
        var usedBy: String?

        enum CodingKeys: String, CodingKey {
            case digest, expires, node
            case usedFor = "used_for"
            case usedBy = "used_by"
        }
    }

    static let entriesMax = 256
    /// How long a token is kept after it expires, so that its bearer gets a precise error.
    static let retentionSeconds: TimeInterval = 3_600

    let folder: String
    private static let redemptionLock = Mutex<Void>(())

    package init(folder: String) { self.folder = folder }

    package func add(_ token: JoinToken, expires: Date, node: String?, now: Date = Date()) throws {
        prune(now: now)
        guard names().count < Self.entriesMax else {
            throw CLIError(
                "\(Self.entriesMax) tokens wait in \(folder); wait until some expire, or remove them there")
        }
        try save(Entry(digest: token.digest, expires: expires, node: node), replacing: false)
    }

    /// Whether any join token is stored, including used and recently expired ones.
    func hasTokens(now: Date = Date()) -> Bool {
        prune(now: now)
        return !names().isEmpty
    }

    /// A used token passes too, because its bearer may be repeating an interrupted join.
    func bearers(ofSecret secret: [UInt8], now: Date) throws -> (node: String?, usedBy: String?) {
        guard let entry = try load(JoinToken.digest(of: secret)), now <= entry.expires else {
            throw AgentError("the token is unknown here, or has expired")
        }
        return (entry.node, entry.usedBy)
    }

    /// Redeems a join token, and durably marks it as used.
    ///
    /// - Parameter key: The digest of the applicant's key. A retry with the same key succeeds, in case the answer was
    ///   lost.
    /// - Parameter isMember: Whether a node of that name is already in the cluster.
    /// - Returns: The reason for a refusal; nil if the certificate may be issued.
    func redeem(secret: [UInt8], node: String, key: String, isMember: Bool, now: Date = Date()) throws -> String? {
        try Self.redemptionLock.withLock { _ in
            let digest = JoinToken.digest(of: secret)
            guard var entry = try load(digest) else {
                return "this node does not know the token: it was made at another node, or is long expired. "
                    + "`wolfscale cert token` makes a new one"
            }
            guard now <= entry.expires else {
                return "the token has expired; `wolfscale cert token` makes a new one"
            }
            if let only = entry.node, only != node {
                return """
                    the token is for \(only), not for \(node); correct node.id, or run \
                    `wolfscale cert token --node \(node)`
                    """
            }
            if let used = entry.usedFor {
                return used == key && entry.usedBy == node
                    ? nil : "the token has been used already; `wolfscale cert token` makes a new one"
            }
            if isMember, entry.node == nil {
                return "\(node) is a member already; give this node another node.id, or make the token for that one: "
                    + "wolfscale cert token --node \(node)"
            }
            (entry.usedFor, entry.usedBy) = (key, node)
            try save(entry, replacing: true)
            return nil
        }
    }

    // MARK: Files

    private func names() -> [String] {
        (try? FileManager.default.contentsOfDirectory(atPath: folder))?.filter { $0.hasSuffix(".json") } ?? []
    }

    private func path(_ digest: String) -> String { "\(folder)/\(digest.prefix(32)).json" }

    /// Reads a join token's entry; nil for an unknown token.
    private func load(_ digest: String) throws -> Entry? {
        guard let data = FileManager.default.contents(atPath: path(digest)) else { return nil }
        let entry = try JSONDecoder().decode(Entry.self, from: data)
        return entry.digest == digest ? entry : nil
    }

    private func save(_ entry: Entry, replacing: Bool) throws {
        let text = String(decoding: try JSONEncoder().encode(entry), as: UTF8.self)
        try DurableFile.makeDirectoryInheritingOwner(folder)
        try DurableFile.write(text, to: path(entry.digest), mode: 0o600, replacing: replacing)
        DurableFile.giveToOwnerOfFolder(path(entry.digest))
    }

    private func prune(now: Date) {
        for name in names() {
            let path = "\(folder)/\(name)"
            // An unreadable token file admits nobody, so it is left alone.
            guard let data = FileManager.default.contents(atPath: path),
                let entry = try? JSONDecoder().decode(Entry.self, from: data)
            else { continue }
            if now > entry.expires + Self.retentionSeconds { try? FileManager.default.removeItem(atPath: path) }
        }
    }
}
