import Config
import DataTransfer
import Foundation
import Platform
import WANLink

/// Asks a Galera node for a state transfer to any address, through `garbd`.
///
/// `garbd` is a member of the cluster for about two seconds. It has no weight, so it counts in no quorum.
struct StateTransferRequest {
    let donor: DonorProfile
    let donorHost: String
    /// Where the donor sends the copy.
    let listener: PeerAddress
    /// The name that the donor expects in the listener's certificate.
    let listenerName: String
    /// What the donor repeats, to show that it answers this request.
    let secret: String

    /// `garbd` waits for a busy donor without end.
    private static let timeoutSeconds: Int = 40

    /// Returns when the donor has accepted. Blocks.
    func send(_ configuration: Configuration) throws {
        let directory: String = configuration.node.dataDirectory + "/garbd-\(listener.port)"
        try DurableFile.makeDirectory(directory)
        defer { try? DurableFile.remove(directory) }
        // Other users of this host could read the secret on a command line.
        try DurableFile.write(try optionFile(configuration.galera), to: directory + "/garbd.cnf")
        let (status, output): (Int32, String) = try ChildProcess.capture([
            try MariaDBExecutable.require("timeout"), "--kill-after=5", "\(Self.timeoutSeconds)",
            try MariaDBExecutable.require("garbd"), "--cfg", directory + "/garbd.cnf", "--workdir", directory,
        ])
        if status == 0, output.contains("Selected "), !output.contains("FATAL") { return }
        let cause: Substring? = output.split(separator: "\n").first { $0.contains("FATAL") || $0.contains("ERROR") }
        throw DataTransferError(
            "garbd could not ask \(donor.nodeName) for a copy: \(cause ?? "the node is busy, or does not answer"). The "
                + "agent's host must reach \(groupAddress), and be in wsrep_allowlist if that is set")
    }

    private var groupAddress: PeerAddress { PeerAddress(host: donorHost, port: donor.groupPort) }

    private func optionFile(_ settings: Configuration.Galera) throws -> String {
        let anyAddress: PeerAddress = PeerAddress(
            host: listener.isLoopback ? listener.host : donorHost.contains(":") ? "::" : "0.0.0.0",
            port: try FreePortProbe.freePort())
        var options: [String: String?] = [
            "pc.weight": "0", "pc.recovery": "false", "pc.wait_prim_timeout": "PT20S",
            "gmcast.segment": "\(donor.segment)",
            "gmcast.listen_addr": "\(donor.usesTLS ? "ssl" : "tcp")://\(anyAddress)",
        ]
        if donor.usesTLS {
            options.merge([
                "socket.ssl": "yes", "socket.ssl_cert": settings.tlsCertificate,
                "socket.ssl_key": settings.tlsPrivateKey,
                "socket.ssl_ca": settings.tlsCA ?? settings.tlsCertificate,
            ]) { $1 }
        }
        return """
            name = wolfscale
            address = gcomm://\(groupAddress)
            group = \(donor.clusterName)
            donor = \(donor.nodeName)
            sst = \(DonorProfile.mariabackup):\(listenerName):\(secret)@\(listener)/xtrabackup_sst//1
            options = \(options.compactMapValues(\.self).map { "\($0)=\($1)" }.sorted().joined(separator: ";"))

            """
    }
}
