import APIModel
import Agent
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
}

struct CertIssueCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "issue", abstract: "Make a node's key and certificate, where the CA's key is.",
        discussion: "This node's own go to where the agent looks for them, and it takes them without a restart.")

    @OptionGroup var options: ConfigurationOptions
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
        let authority = try AuthorityFiles(files).load()
        do {
            let hosts = isOwn && !replaceNames ? CertificateHosts.own(configuration, adding: address) : address
            guard hosts.count < CertificateRequest.hostsMax else {
                throw CommandFailure("a certificate with \(hosts.count) names could not be renewed; use a wildcard")
            }
            let issued = try authority.issue(node: node, hosts: hosts, days: days)
            if !force {
                let paths = [target.certificate, target.privateKey] + (isOwn ? [] : [target.ca])
                try CertificateFolder.requireFree(paths, remedy: "--force replaces it")
            }
            let folder = try CertificateFolder(target.folder)
            if !isOwn {
                let ca = try AuthorityFiles(files).trusted()
                try folder.write(ca, to: target.ca, isPrivate: false, replacing: force)
            }
            try folder.write(issued.keyPEM, to: target.privateKey, isPrivate: true, replacing: force)
            try folder.write(issued.certificatePEM, to: target.certificate, isPrivate: false, replacing: force)
        } catch let error as SecurityError { throw CommandFailure(error) }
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

    @OptionGroup var options: ConfigurationOptions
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
        let configuration = try options.load()
        let files = configuration.tlsFiles
        _ = try AuthorityFiles(files).load()
        let pinned: CertificateDetails
        do {
            let material = try TLSLoader.load(files, node: configuration.node.id)
            guard let authority = material.ownAuthority else {
                throw CommandFailure("the certificate \(files.certificate) is not signed by a CA of \(files.ca) itself")
            }
            pinned = authority
        } catch let error as AgentError { throw CommandFailure(error.description) }
        let token = JoinToken(authority: pinned.fingerprint)
        let seconds = DurationArgument.seconds(valid, atMost: Self.secondsMax) ?? 3_600
        let expires = Date().addingTimeInterval(Double(seconds))
        try JoinTokenStore(folder: files.tokens).add(token, expires: expires, node: node)
        let port = PeerAddress(configuration.node.bindAddress)?.port ?? 7654
        let address = configuration.advertisedAddress(port: port)
        FileHandle.standardError.write(
            Data("good until \(expires.formatted(.iso8601)), once: wolfscale join \(address) --token …\n".utf8))
        print(token.text)
    }
}

struct CertRenewCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "renew", abstract: "Give this node a new certificate now.",
        discussion: """
            The agents renew certificates by themselves, four months before they end. The member that has the CA's key must be running.
            """)

    @OptionGroup var options: ConfigurationOptions
    @Flag(help: "Somebody may have this node's key: make a new one, and let the members refuse all older certificates.")
    var stolen = false
    @Flag(help: "Print the API's JSON as it is.") var json = false

    func run() async throws {
        let api = try LocalAPI(options.load())
        let body = try await api.send(
            .post, "/certificate/renew", body: CertificateRenewalRequest(stolen: stolen ? true : nil))
        if json { return body.printAsIs() }
        let result = try api.decode(RenewedCertificate.self, from: body)
        print("the new certificate is in use, and valid until \(result.notAfter)")
        if stolen { print("the members refuse the old key") }
    }
}
