import AccessControl
import Backups
import Config
import Foundation
import Platform
import ReplicatedLog
import WANLink

/// Loads passwords, tokens, keys and certificates with the code that the agent uses at its start.
struct CredentialChecks {
    let configuration: Configuration

    func run() -> [DiagnosticCheck] {
        var checks = DiagnosticCheck.failure("database.password_file") { _ = try configuration.databasePassword() }
        checks += DiagnosticCheck.failure("api.token_file") { _ = try configuration.apiToken() }
        checks += DiagnosticCheck.failure("api.monitor_token_file") { _ = try configuration.apiMonitorToken() }
        checks += listeners() + permissions()
        let isNew: Bool = configuration.use == .node && !configuration.hasLog
        checks += configuration.weakSecrets.map {
            DiagnosticCheck($0.setting, isNew ? .failed : .warning, isNew ? $0.refusal : $0.alarm)
        }
        guard configuration.use == .node else { return checks }
        checks += DiagnosticCheck.failure("api.tokens") {
            _ = try APITokenFile(dataDirectory: configuration.node.dataDirectory).read()
        }
        return checks + TLSChecks(configuration: configuration).run() + keys()
    }

    private func listeners() -> [DiagnosticCheck] {
        var configuration = configuration
        // The files that come from the shared secret do not exist before the first start.
        if configuration.awaitsCertificate { (configuration.cluster.secretFile, configuration.api.tls) = (nil, false) }
        do {
            var checks = try ListenerCertificates(configuration).expiryWarnings(now: Date()).map {
                DiagnosticCheck("tls", .warning, $0)
            }
            if configuration.use == .node, configuration.api.enabled, let files = configuration.apiCertificate {
                checks.append(DiagnosticCheck("api.tls", .ok, "the HTTP API speaks TLS with \(files.certificate)"))
            }
            return checks
        } catch {
            let setting = ["api.tls_ca", "api.tls"].first(where: "\(error)".contains)
            return [DiagnosticCheck(setting ?? "tls", .failed, "\(error)")]
        }
    }

    private func keys() -> [DiagnosticCheck] {
        let ring = KeyRing(configuration)
        let problems = KeyRing.Source.allCases.compactMap { source in
            ring.problems[source].map { DiagnosticCheck(source.rawValue, .failed, $0.description) }
        }
        guard problems.isEmpty else { return problems }
        return DiagnosticCheck.failure("keys") { try ring.checkLog(.newestSegment) } + backups(ring)
    }

    /// Checks the backup destination. An unreachable one is only a warning, because the agent starts without it.
    private func backups(_ ring: KeyRing) -> [DiagnosticCheck] {
        guard configuration.makesBackups else { return [] }
        do {
            let catalog = try configuration.openBackups(keys: ring)
            let own = try? OpenedRaftLog.metadata(in: configuration.node.dataDirectory + "/wal")?.identity.clusterID
            if let own, let owner = catalog.clusterID, owner != own {
                return [
                    DiagnosticCheck(
                        "backups", .warning, "backup.destination holds backups of another cluster: set another one")
                ]
            }
            return try catalog.inventory().unusable.sorted(by: <).map {
                DiagnosticCheck(
                    "backups", .warning,
                    "the backup \($0.key) cannot be restored: \($0.value)".addingRemedy(
                        "Make a new one with `wolfscale backup now`"))
            }
        } catch {
            let isUnreadable = (error as? BackupError)?.isUnreadable == true
            return [DiagnosticCheck("backups", isUnreadable ? .failed : .warning, "backup.destination: \(error)")]
        }
    }

    private func permissions() -> [DiagnosticCheck] {
        var secrets = [
            configuration.database.passwordFile, configuration.api.tokenFile, configuration.api.tlsPrivateKey,
            configuration.proxy.tlsPrivateKey, configuration.relay.tlsPrivateKey, configuration.node.encryptionKeyFile,
            configuration.backup.encryptionKeyFile, configuration.cluster.secretFile,
            configuration.api.monitorTokenFile,
        ].compactMap(\.self)
        var files =
            secrets
            + [
                configuration.file, configuration.api.tlsCertificate, configuration.api.tlsCA,
                configuration.proxy.tlsCertificate,
                configuration.proxy.databaseTLSCA, configuration.relay.tlsCertificate,
            ].compactMap(\.self)
        if configuration.usesTLS {
            let tls = configuration.tlsFiles
            secrets += [tls.privateKey, tls.caKey]
            files += [tls.ca, tls.certificate, tls.privateKey]
        }
        let exposed = secrets.filter { path in
            guard let file = FileStatus(path) else { return false }
            // A secret that root owns and the agent's group may read is how Kubernetes mounts one.
            let isSharedWithAgent = file.user == 0 && geteuid() != 0 && file.group == getegid()
            return file.permissions & (isSharedWithAgent ? 0o007 : 0o077) != 0
        }
        let checks = exposed.map {
            DiagnosticCheck("permissions", .warning, "\($0) can be read by others; chmod 600 \($0)")
        }

        // Root can read everything, so `sudo wolfscale validate` would miss the usual reason for a failed start.
        let folder = configuration.use == .node ? configuration.node.dataDirectory : configuration.file ?? "/"
        guard geteuid() == 0, let agent = UnixUser(owning: folder), agent.name != "root" else { return checks }
        return checks
            + files.filter { FileManager.default.fileExists(atPath: $0) && !agent.may(.read, $0) }.map {
                DiagnosticCheck(
                    "permissions", agent.name == UnixUser.service ? .failed : .warning,
                    "the user \(agent.name) cannot read \($0); run `chown \(agent.name): \($0)`, and check the folders above it"
                )
            }
    }
}

extension DiagnosticCheck {
    /// A failed check if `body` throws, and otherwise none.
    static func failure(_ name: String, _ body: () throws -> Void) -> [DiagnosticCheck] {
        do { try body() } catch { return [DiagnosticCheck(name, .failed, "\(error)")] }
        return []
    }
}

struct TLSChecks {
    let configuration: Configuration
    var now = Date()

    func run() -> [DiagnosticCheck] {
        if let problem = configuration.bindingProblem {
            return [DiagnosticCheck("node.bind_address", .failed, "node.bind_address: \(problem)")]
        }
        guard configuration.usesTLS else { return [] }
        let secret = DiagnosticCheck.failure("tls") { _ = try configuration.clusterSecrets() }
        guard secret.isEmpty else { return secret }
        if configuration.awaitsCertificate {
            return [DiagnosticCheck("tls", .ok, "the agent makes its certificate from cluster.secret_file")]
        }
        let files = configuration.tlsFiles
        do {
            let material = try TLSLoader.load(files, node: configuration.node.id, now: now)
            let left = material.certificate.daysLeft(at: now)
            let text = "the members talk TLS; the certificate of \(configuration.node.id) expires in \(left) days"
            let warning = CertificateExpiryWarning.warning(material, now: now)
            return [DiagnosticCheck("tls", warning == nil ? .ok : .warning, warning ?? text)]
        } catch { return [DiagnosticCheck("tls", .failed, error.description)] }
    }
}
