import APIModel
import AccessControl
import ArgumentParser
import Config
import Foundation
import Platform
import WANLink

struct CertCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cert", abstract: "Manage the members' certificates.",
        discussion: """
            On the first node: `wolfscale cert init`. Every other node gets its certificate when it joins with a token of \
            `wolfscale cert token`, or by hand: `wolfscale cert issue NODE`, and the three files copied there.
            """,
        subcommands: [
            CertInitCommand.self, CertIssueCommand.self, CertShowCommand.self, CertTokenCommand.self,
            CertRenewCommand.self,
        ])

    static func requireAbsent(_ paths: [String], remedy: String) throws(CLIError) {
        let existing = paths.filter { FileManager.default.fileExists(atPath: $0) }
        guard existing.isEmpty else { throw CLIError("\(existing.joined(separator: ", ")) exists; \(remedy)") }
    }

}

struct CertIssueCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "issue", abstract: "Issue a node's key and certificate. Needs the CA's key.",
        discussion: "This node's own files are installed directly, and the agent loads them without a restart.")

    @OptionGroup var options: ConfigFileOption
    @Argument(help: "The node's node.id.") var node: String
    @Option(help: "A host name or address of the node; may be given several times.") var address: [String] = []
    @Flag(help: "For this node's own certificate: drop the names that --address does not repeat.") var replaceNames =
        false
    @Option(help: "Where to put ca.pem, node.pem and node.key.") var out: String?
    @Option(help: "For how many days the certificate is valid.") var days = CertificateAuthority.nodeDays
    @Flag(help: "Replace files that exist.") var force = false

    func validate() throws {
        if let wrong = address.first(where: { !CertificateDetails.isHost($0) }) {
            throw ValidationError("--address \(wrong) is not one host name or IP address; leave out any port")
        }
        guard (1...CertificateAuthority.authorityDays).contains(days) else {
            throw ValidationError(
                "--days \(days) is not possible: give a number from 1 to \(CertificateAuthority.authorityDays)")
        }
    }

    func run() throws {
        let configuration = try options.load()
        let files = configuration.tlsFiles
        let isOwn = node == configuration.node.id && out == nil
        let target = isOwn ? files : TLSFiles(folder: out ?? files.issued + "/" + node)
        let authority = try files.loadAuthority()
        let hosts = isOwn && !replaceNames ? CertificateHosts.own(configuration, adding: address) : address
        guard hosts.count < NodeCSR.hostsMax else {
            throw CLIError("a certificate with \(hosts.count) names could not be renewed; use a wildcard")
        }
        let issued = try authority.issue(node: node, hosts: hosts, days: days)
        if !force {
            let paths = [target.certificate, target.privateKey] + (isOwn ? [] : [target.ca])
            try CertCommand.requireAbsent(paths, remedy: "--force replaces it")
        }
        if !isOwn {
            try CertificateFiles.write(files.trustedAuthorities(), to: target.ca, mode: 0o644, replacing: force)
        }
        try CertificateFiles.write(issued, to: target, replacing: force)
        if !isOwn {
            print("next: bring the three files to \(node), into <data_dir>/tls, and remove them here")
        }
    }
}

struct CertTokenCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token",
        abstract: "Make a token that lets one new node join. Run it where the CA's key is.",
        discussion: """
            The new node runs `wolfscale join HOST:PORT --token TOKEN` with this node's peer address. A token works once.
            """)

    @OptionGroup var options: ConfigFileOption
    @Option(help: "How long it is valid: 90s, 30m, 1h, 2d; at most a week.") var valid = "1h"
    @Option(help: "The only node that may use it, by its node.id.") var node: String?

    private static let secondsMax = 7 * 86_400

    func validate() throws {
        guard DurationArgument.seconds(valid, atMost: Self.secondsMax) != nil else {
            throw ValidationError(
                "--valid \(valid) is not possible: give a time such as 90s, 30m, 1h or 2d, at most 7d")
        }
    }

    func run() throws {
        let configuration: Configuration = try options.load()
        let expires: Date = Date() + Double(DurationArgument.seconds(valid, atMost: Self.secondsMax) ?? 3_600)
        var token: JoinToken = try CertificateFiles.issueToken(configuration, expires: expires, node: node)
        let address: String = token.address.take() ?? ""
        let command: String =
            configuration.replication.mode == .async
            ? "wolfscale bridge join TOKEN@\(address) NODE" : "wolfscale-setup --join \(address) --token …"
        printError("valid until \(expires.formatted(.iso8601)), for one host. There, run: sudo \(command)")
        print(token.text)
    }

}

struct CertRenewCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "renew", abstract: "Give this node a new certificate now.",
        discussion: """
            The agents renew certificates automatically, four months before they expire. The member that has the CA's key must be running.
            """)

    @OptionGroup var options: CLIRequestOptions
    @Flag(help: "This node's key may be compromised: replace it, and make the members refuse all older certificates.")
    var stolen = false

    func run() async throws {
        if stolen, try options.file.load().cluster.secretFile != nil {
            printError(
                "warning: this host also has the shared secret, from which anybody can issue a new certificate. Rotate it: "
                    + "/usr/share/doc/wolfscale/docs/cluster/formation.md#the-shared-secret")
        }
        let request = CertificateRenewalOptions(stolen: stolen ? true : nil)
        try await options.show(.post, "/certificate/renew", body: request) { (result: CertificateRenewalResult) in
            "the new certificate is in use, and valid until \(result.notAfter)"
                + (stolen ? "\nthe members refuse the old key" : "")
        }
    }
}

struct CertInitCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init", abstract: "Create the cluster's CA and this node's certificate. Run it once, on one node.",
        discussion: """
            The CA's key stays on this machine, beside tls.ca, or in <data_dir>/tls. Keep a copy in a safe place: without \
            it no node gets a certificate.
            """)

    @OptionGroup var options: ConfigFileOption
    @Option(help: "For how many days the node's certificate is valid.") var days = CertificateAuthority.nodeDays
    @Flag(help: "Replace a CA that exists: every node needs a new certificate at once.") var force = false
    @Flag(help: "Make a new CA beside the old one, which stays trusted: the first step of a rotation without downtime.")
    var rotate = false

    func run() throws {
        let configuration = try options.load()
        let files = configuration.tlsFiles
        if let path = configuration.cluster.secretFile {
            throw CLIError(
                "the agent makes the CA from the secret in \(path), so `cert init` is not needed. To replace the CA, see "
                    + "/usr/share/doc/wolfscale/docs/cluster/formation.md#the-shared-secret")
        }
        if rotate { return try addAuthority(files, configuration) }
        if !force {
            try CertCommand.requireAbsent(
                [files.ca, files.caKey, files.certificate, files.privateKey],
                remedy:
                    "`wolfscale cert show` describes it, --rotate makes a new CA without downtime, --force replaces all"
            )
        }
        try CertificateFiles.createAuthority(configuration, days: days, replacing: force) { print($0) }
        print("keep a copy of \(files.caKey) in a safe place, and do not give it to anybody")
        if configuration.hasLog {
            return print(
                "next: run `wolfscale cert issue NODE` here for each other member, copy its files there, and only then restart the "
                    + "agents. Do not run `cert init` on another host")
        }
        print(
            "next: `wolfscale start --bootstrap` here; for each other node `wolfscale cert token`, or `wolfscale cert issue`"
        )
    }

    /// Starts a CA rotation. The new CA comes first in `ca.pem`, and the old ones stay trusted.
    private func addAuthority(_ files: TLSFiles, _ configuration: Configuration) throws {
        let old: String
        do { old = try String(contentsOfFile: files.ca, encoding: .utf8) } catch {
            throw CLIError(
                """
                \(files.ca) cannot be read (\(error.readableReason)); there is no CA to replace here. Run this \
                command with sudo on the host that has the CA
                """)
        }
        let authority = try CertificateAuthority.make(cluster: configuration.cluster.name ?? "")
        try CertificateFiles.write(authority.keyPEM, to: files.caKey, mode: 0o600, replacing: true)
        try CertificateFiles.write(authority.certificatePEM + old, to: files.ca, mode: 0o644, replacing: true)
        print("next: copy \(files.ca) to every node, then give every node a certificate of the new CA:")
        print(
            "  run `wolfscale cert renew` on each, also on \(configuration.node.id); then take the old CA out of \(files.ca)"
        )
    }
}
