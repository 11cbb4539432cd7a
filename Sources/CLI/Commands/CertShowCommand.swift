import AccessControl
import ArgumentParser
import ClusterCore
import Config
import Foundation
import Platform
import WANLink

struct CertShowCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "show", abstract: "Show this host's certificates, and when they expire.",
        discussion: "Exits with 1 when the agent could not use them.")

    @OptionGroup var options: ConfigFileOption
    @Flag(help: "Print it as JSON.") var json = false

    func run() throws {
        let configuration = try options.load()
        let report = CertificateReport(configuration)
        if json { try report.printAsJSON(pretty: true, keys: .convertToSnakeCase) } else { print(report.render()) }
        if report.problem != nil { throw ExitCode.failure }
    }
}

/// The certificates on this host, as `wolfscale cert show` prints them.
struct CertificateReport: Encodable {
    struct Entry: Encodable {
        /// The certificate's purpose: `authority`, `node`, `api`, `proxy` or `relay`.
        var kind: String
        var file: String
        /// The node ID in the certificate; nil for a CA.
        var name: String?
        var subject: String
        var issuer: String
        var serial: String
        var alternativeNames: [String]
        var notBefore: String
        var notAfter: String
        var daysLeft: Int
        /// The certificate's SHA-256 fingerprint.
        var fingerprint: String

    }

    var certificates: [Entry] = []
    /// Whether this machine can issue certificates.
    var hasCAKey: Bool
    /// Why the agent cannot use the certificates; nil if it can.
    var problem: String?

    init(_ configuration: Configuration, now: Date = Date()) {
        let files = configuration.tlsFiles
        hasCAKey = FileManager.default.fileExists(atPath: files.caKey)
        let paths = [
            ("authority", files.ca), ("node", files.certificate), ("api", configuration.api.tlsCertificate),
            ("proxy", configuration.proxy.tlsCertificate), ("relay", configuration.relay.tlsCertificate),
        ]
        for case (let kind, let path?) in paths {
            guard FileManager.default.fileExists(atPath: path) else { continue }
            do {
                let text = String(decoding: try Data(contentsOf: URL(filePath: path)), as: UTF8.self)
                certificates += try CertificateDetails.all(inPEM: text).map { Entry($0, kind, path, now) }
            } catch { problem = "\(path): \(error)" }
        }
        guard problem == nil else { return }
        guard configuration.usesTLS else {
            problem =
                !certificates.contains { $0.kind == "authority" }
                ? "there are no certificates in \(files.folder); `wolfscale cert init` makes the first"
                : "this node has no certificate; `wolfscale cert issue \(configuration.node.id)` makes one where the CA's key is"
            return
        }
        do { _ = try TLSLoader.load(files, node: configuration.node.id, now: now) } catch {
            problem = error.description
        }
    }

    func render() -> String {
        var table = TextTable(["KIND", "NAME", "ENDS", "DAYS", "SERIAL", "SIGNED BY", "FILE"], rightAligned: [3])
        for entry in certificates {
            table.add([
                entry.kind, entry.name ?? entry.subject, entry.notAfter, "\(entry.daysLeft)",
                String(entry.serial.prefix(16)),
                entry.issuer, entry.file,
            ])
        }
        var lines = certificates.isEmpty ? [] : [table.render()]
        lines.append(hasCAKey ? "the CA's key is on this machine" : "the CA's key is not on this machine")
        if let problem { lines.append("problem: \(problem)") }
        return lines.joined(separator: "\n")
    }
}

extension CertificateReport.Entry {
    init(_ certificate: CertificateDetails, _ kind: String, _ file: String, _ now: Date) {
        self.init(
            kind: kind, file: file, name: certificate.name, subject: certificate.subject, issuer: certificate.issuer,
            serial: certificate.serial, alternativeNames: certificate.alternativeNames,
            notBefore: certificate.notBefore.formatted(.iso8601), notAfter: certificate.notAfter.formatted(.iso8601),
            daysLeft: certificate.daysLeft(at: now),
            fingerprint: certificate.fingerprint.hex)
    }
}
