import APIModel
import ClusterCore
import Config
import Foundation
import Platform
import WANLink

/// The configuration that `bridge create` and `bridge join` write for a site's agent, or for a witness.
struct SiteConfigurationFile {
    static let standardPath: String = "/etc/wolfscale/wolfscale.toml"

    let path: String
    var site: String
    /// The `node.id`. It differs from the site's name only for an agent that takes the place of an older one.
    var id: String
    var bridge: String
    /// Where the other agents reach this one. Port 0 stands for the first free one from 7654 on.
    var address: PeerAddress
    /// The address at which the nodes reach this host.
    var relayHost: String = ""
    /// Empty for a witness.
    var nodes: [PeerAddress] = []
    var overrides: [String: SettingValue] = [:]
    var isPortFree: (_ host: String, _ port: Int) -> Bool = { FreePortProbe.tryBinding(host: $0, port: $1) == .free }

    static func isName(_ text: String) -> Bool { text.wholeMatch(of: /[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}/) != nil }

    /// Parses `--address`.
    static func peerAddress(_ text: String) -> PeerAddress? {
        [text, text + ":0", "[\(text)]:0"].lazy.compactMap { PeerAddress($0) }.first { !$0.isWildcard }
    }

    /// Parses the values of `--set`.
    static func settings(_ assignments: [String]) throws(CLIError) -> [String: SettingValue] {
        var values: [String: SettingValue] = [:]
        for assignment in assignments {
            let parts: [String] = assignment.split(separator: "=", maxSplits: 1).map(String.init)
            guard parts.count == 2 else { throw CLIError("--set takes KEY=VALUE, such as wal.max_size_mb=50000") }
            guard let setting = SettingDefinition.all.first(where: { $0.key == parts[0] }) else {
                let near: String? = SpellingSuggestion.of(parts[0], in: SettingDefinition.all.map(\.key))
                throw CLIError(
                    "there is no setting \(parts[0]); "
                        + (near.map { "did you mean \($0)?" } ?? "`wolfscale info --reference` lists them"))
            }
            guard let value = setting.parse(parts[1]) else {
                throw CLIError("--set \(setting.key) takes \(setting.expectedValues)")
            }
            values[setting.key] = value
        }
        return values
    }

    /// Settings whose default is right for a bridge are left out, so that the file stays short.
    private var values: [String: SettingValue] {
        // A bridge on one machine is not opened to the network.
        let listener: String = address.isLoopback ? address.host : address.host.contains(":") ? "::" : "0.0.0.0"
        var taken: Set<Int> = []
        func bind(from first: Int) -> PeerAddress {
            let port: Int = (first..<first + 100).first { !taken.contains($0) && isPortFree(listener, $0) } ?? first
            taken.insert(port)
            return PeerAddress(host: listener, port: port)
        }
        let peer: PeerAddress = address.port == 0 ? bind(from: 7654) : PeerAddress(host: listener, port: address.port)
        taken.insert(peer.port)
        // With a configuration elsewhere, everything stays beside it.
        let folder: String = DurableFile.parent(of: path)
        let isStandard: Bool = path == Self.standardPath
        var values: [String: SettingValue] = [
            "node.id": .text(id), "node.site": .text(site),
            "node.data_dir": .text(isStandard ? "/var/lib/wolfscale/\(id)" : "\(folder)/\(id).data"),
            "node.bind_address": .text(peer.description),
            "node.advertise_address": .text(PeerAddress(host: address.host, port: peer.port).description),
            "cluster.name": .text(bridge), "cluster.election_timeout_min_ms": .integer(5_000),
            "cluster.election_timeout_max_ms": .integer(10_000), "replication.mode": .text("async"),
            "api.bind_address": .text(bind(from: 8080).description), "api.loopback_role": .text("monitor"),
        ]
        if nodes.isEmpty {
            values["node.role"] = .text("witness")
            values["proxy.enabled"] = .boolean(false)
        } else {
            var relay: PeerAddress = bind(from: 7656)
            if address.isLoopback { relay.host = relayHost }
            values["database.user"] = .text("wolfscale")
            values["database.password_file"] = .text(isStandard ? "\(folder)/password" : "\(folder)/\(id).password")
            values["relay.bind_address"] = .text(relay.description)
            values["relay.advertise_address"] = .text(PeerAddress(host: relayHost, port: relay.port).description)
            // The port is bound only during a copy, so another agent on this machine would take it for free.
            values["galera.transfer_port"] = .integer(address.isLoopback ? 0 : bind(from: 7657).port)
            values["proxy.bind_address"] = .text(bind(from: 8007).description)
            values["proxy.tunnel"] = .boolean(true)
            values["backup.method"] = .text("auto")
        }
        if let bind = overrides["relay.bind_address"], case .text(let text) = bind, let port = PeerAddress(text)?.port {
            values["relay.advertise_address"] = .text(PeerAddress(host: relayHost, port: port).description)
        }
        return values.merging(overrides) { _, given in given }
    }

    var text: String {
        let values: [String: SettingValue] = values
        var lines: [String] = ["# The agent of \(site). `wolfscale info --reference` describes every setting."]
        var section: String = ""
        for setting in SettingDefinition.all {
            guard let value = values[setting.key] else { continue }
            if setting.section != section { lines += ["", "[\(setting.section)]"] }
            section = setting.section
            lines.append("\(setting.name) = \(value)")
        }
        for node in nodes {
            lines += ["", "[[galera.endpoint]]", "host = \(SettingValue.text(node.host))", "port = \(node.port)"]
        }
        return lines.joined(separator: "\n") + "\n"
    }
}

/// Finds the address from which this host connects to another. No packet is sent.
enum LocalAddress {
    /// An address from a range that is reserved for documentation, and so follows the default route.
    static let elsewhere: String = "192.0.2.1"

    /// Nil if `host` cannot be resolved, or there is no route to it.
    static func towards(_ host: String) -> String? {
        var hints: addrinfo = addrinfo()
        hints.ai_socktype = CInt(SOCK_DGRAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, "9", &hints, &list) == 0, let first = list else { return nil }
        defer { freeaddrinfo(list) }
        let found: [addrinfo] = sequence(first: first) { $0.pointee.ai_next }.map(\.pointee)
        let target: addrinfo = found.first { $0.ai_family == AF_INET } ?? first.pointee
        let descriptor: CInt = socket(target.ai_family, target.ai_socktype, target.ai_protocol)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var storage: sockaddr_storage = sockaddr_storage()
        var length: socklen_t = socklen_t(MemoryLayout<sockaddr_storage>.size)
        var name: [CChar] = Array(repeating: 0, count: 256)
        let isKnown: Bool = withUnsafeMutablePointer(to: &storage) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { own in
                connect(descriptor, target.ai_addr, target.ai_addrlen) == 0
                    && getsockname(descriptor, own, &length) == 0
                    && getnameinfo(own, length, &name, 256, nil, 0, NI_NUMERICHOST) == 0
            }
        }
        return isKnown ? String(decoding: name.prefix { $0 != 0 }.map(UInt8.init), as: UTF8.self) : nil
    }
}
