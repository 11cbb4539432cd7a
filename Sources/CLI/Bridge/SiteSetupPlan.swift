import APIModel
import AccessControl
import ClusterCore
import Config
import Foundation
import Galera
import Logging
import Platform
import Probes
import Replication
import WANLink

/// What `bridge create` or `bridge join` will do to this host and its site. Making the plan changes nothing.
struct SiteSetupPlan {
    /// The configuration file.
    let path: String
    let configuration: Configuration
    /// The changes to the nodes; nil for a witness.
    private(set) var preview: GaleraSitePreparation.RemainingSetup?
    /// Nil unless a site is about to join.
    private(set) var dataSource: SiteSetupSurvey.DataSource?
    private(set) var warnings: [String] = []

    /// The text of a new configuration; nil if the file exists.
    private let newText: String?
    /// The configuration of an agent that was removed from a bridge. Its files are moved aside.
    private let removed: Configuration?
    private let bridge: BridgeInvitation?
    private let mode: SiteSetup.Mode
    private let output: String?
    private var preparation: GaleraSitePreparation?

    var site: String { configuration.node.site.isEmpty ? configuration.node.id : configuration.node.site }
    var restarts: [String] { preview?.restarts ?? [] }
    var isFirstStart: Bool { !preparedConfiguration.hasLog }
    var optionFile: String { output ?? "\(DurableFile.parent(of: path))/\(configuration.node.id).cnf" }

    init(_ mode: SiteSetup.Mode, node: PeerAddress?, options: SiteSetupOptions) async throws {
        self.mode = mode
        path = try Self.configurationPath(options.config)
        output = options.output.map { URL(filePath: $0).standardizedFileURL.path }
        let overrides: [String: SettingValue] = try SiteConfigurationFile.settings(options.set)
        let found: Configuration? = try Self.existingConfiguration(at: path)
        removed = found?.hasLeftBridge == true ? found : nil
        let kept: Configuration? = removed == nil ? found : nil
        var isWitness: Bool = kept?.node.role == .witness
        var invitation: BridgeInvitation?
        if case .join(let token, let address, let asWitness) = mode {
            if kept == nil { isWitness = asWitness }
            if kept?.hasLog != true { invitation = try await Self.invitation(token, at: address) }
        }
        if let user = invitation?.usedBy, user != kept?.node.id {
            throw CLIError(
                "\(user) has used this token, and each works once. `wolfscale bridge create` on the host of "
                    + "\(invitation?.host ?? "the first site") prints a new one")
        }
        bridge = invitation
        if let kept { try Self.requireAgreement(of: kept, with: options, overrides, node: node) }

        var survey: (site: SiteSetupSurvey, login: SQLLogin)?
        if !isWitness {
            survey = try Self.survey(node, kept: kept, overrides, options, isJoining: invitation != nil)
            if let invitation, let obstacle = survey?.site.obstacle(toJoining: invitation) { throw CLIError(obstacle) }
        }
        if let kept {
            newText = nil
            configuration = kept
        } else {
            let text: String = try Self.newFile(at: path, mode, survey?.site, invitation, options, overrides).text
            newText = text
            do {
                configuration = try ConfigurationReader.read(
                    text: text, file: path, environment: ProcessInfo.processInfo.environment)
            } catch { throw CLIError("these settings do not work together:\n\(error.description)") }
        }
        if let survey { try planPreparation(survey.site, as: survey.login, options) }
    }

    // MARK: What exists

    private static func configurationPath(_ given: String?) throws(CLIError) -> String {
        let existing: String? = ConfigFileOption.places.first { $0.hasPrefix("/") && access($0, F_OK) == 0 }
        let path: String = URL(filePath: given ?? existing ?? SiteConfigurationFile.standardPath).standardizedFileURL
            .path
        let folder: String = FileManager.default.nearestExistingPath(to: DurableFile.parent(of: path))
        guard access(path, R_OK) == 0 || access(folder, W_OK) == 0 else {
            throw CLIError(
                "this user may not write \(path); run the command with sudo, or name another file with --config")
        }
        return path
    }

    private static func existingConfiguration(at path: String) throws(CLIError) -> Configuration? {
        guard FileManager.default.fileExists(atPath: path) else { return nil }
        let configuration: Configuration
        do { configuration = try ConfigurationReader.read(path: path) } catch {
            throw CLIError("the configuration has errors:\n\(error.description)")
        }
        guard configuration.replication.mode == .async else {
            throw CLIError(
                "\(path) belongs to a cluster's member, which is not part of a Galera bridge; move it aside, or use --config"
            )
        }
        return configuration
    }

    /// An existing file is never rewritten, so an option that contradicts it would be ignored silently.
    private static func requireAgreement(
        of kept: Configuration, with options: SiteSetupOptions, _ overrides: [String: SettingValue], node: PeerAddress?
    ) throws(CLIError) {
        var differing: [String] = SettingDefinition.all.filter { setting in
            overrides[setting.key].map { $0 != setting.read(kept) } ?? false
        }.map(\.key)
        if let site = options.site, site != kept.node.site { differing.append("node.site") }
        if let address = options.address.flatMap(SiteConfigurationFile.peerAddress) {
            let own: PeerAddress? = kept.node.advertiseAddress.flatMap { PeerAddress($0) }
            if own?.host != address.host || ![0, own?.port].contains(address.port) {
                differing.append("node.advertise_address")
            }
        }
        if let node, !kept.galera.endpoints.contains(where: { $0.host == node.host && $0.port == node.port }) {
            differing.append("[[galera.endpoint]]")
        }
        guard !differing.isEmpty else { return }
        throw CLIError(
            "\(kept.file ?? "the configuration") exists, and differs from this command in "
                + "\(differing.joined(separator: ", ")). To keep it, leave those arguments out. To start over, run "
                + "`wolfscale bridge remove \(kept.node.id)` first")
    }

    private static func invitation(_ token: JoinToken, at address: String) async throws -> BridgeInvitation {
        let client: CertificateEnrolmentClient = CertificateEnrolmentClient(
            configuration: Configuration(), clock: SystemClock(), logger: Logger(label: "wolfscale"))
        do { return try await client.invitation(at: address, token: token) } catch {
            throw CLIError(
                "\(error)\nNothing was changed. This host must reach \(address), and `wolfscale bridge create` there "
                    + "prints a new token")
        }
    }

    /// The agent's own account serves as the administrator if it exists, so that a repeated run asks for no password.
    private static func survey(
        _ node: PeerAddress?, kept: Configuration?, _ overrides: [String: SettingValue], _ options: SiteSetupOptions,
        isJoining: Bool
    ) throws -> (site: SiteSetupSurvey, login: SQLLogin) {
        let addresses: [PeerAddress] =
            kept?.galera.endpoints.map { PeerAddress(host: $0.host, port: $0.port) } ?? [node].compactMap(\.self)
        guard !addresses.isEmpty else {
            throw CLIError(
                "name any node of this site's cluster, such as galera-1 or 10.0.0.5:3306"
                    + (isJoining ? ", or add --witness" : ""))
        }
        var settings: Configuration = kept ?? Configuration()
        for setting in SettingDefinition.all {
            if let value = overrides[setting.key] { setting.write(&settings, value) }
        }
        let own: SQLLogin? = kept.flatMap {
            try? SQLLogin(user: $0.database.user, password: $0.databasePassword(), encryptedAs: $0)
        }
        let isGiven: Bool = options.administrator.adminPasswordFile != nil || options.administrator.admin != "root"
        let login: SQLLogin =
            if let own, !isGiven, SiteSetupSurvey.admits(own, at: addresses) { own } else {
                try options.administrator.login(settings)
            }
        return (try SiteSetupSurvey(from: addresses, administrator: login, isJoining: isJoining), login)
    }

    // MARK: What is new

    private static func newFile(
        at path: String, _ mode: SiteSetup.Mode, _ survey: SiteSetupSurvey?, _ bridge: BridgeInvitation?,
        _ options: SiteSetupOptions, _ overrides: [String: SettingValue]
    ) throws(CLIError) -> SiteConfigurationFile {
        let taken: [String] = (bridge?.agents ?? []).filter { $0.id != bridge?.invited }.flatMap { [$0.id, $0.site] }
        let host: String = String(ProcessInfo.processInfo.hostName.prefix { $0 != "." })
        let defaults: [String?] = [bridge?.replaced?.site, bridge?.invited, survey?.clusterName, host]
        let usable: [String] = defaults.compactMap(\.self).filter {
            SiteConfigurationFile.isName($0) && !taken.contains($0)
        }
        guard let site = options.site ?? usable.first else { throw CLIError("name this site with --site NAME") }
        guard !taken.contains(site) else {
            throw CLIError(
                "the bridge has a site \(site) already; give this one another name with --site. If this host replaces that "
                    + "site's agent, join with a token from `wolfscale cert token --node ID`")
        }
        let nodes: [PeerAddress] = survey?.nodes ?? []
        let towardsNodes: String? = (nodes.first { !$0.isLoopback } ?? nodes.first).flatMap {
            LocalAddress.towards($0.host)
        }
        let outwards: String? =
            if case .join(_, let address, _) = mode {
                PeerAddress(address).flatMap { LocalAddress.towards($0.host) }
            } else if let towardsNodes, !PeerAddress(host: towardsNodes, port: 0).isLoopback {
                towardsNodes
            } else { LocalAddress.towards(LocalAddress.elsewhere) ?? towardsNodes }
        guard let address = (options.address ?? outwards).flatMap(SiteConfigurationFile.peerAddress) else {
            throw CLIError("this host's address is unknown; say how the other sites reach it, with --address HOST")
        }
        return SiteConfigurationFile(
            path: path, site: site, id: bridge?.invited ?? site, bridge: bridge?.name ?? site, address: address,
            relayHost: towardsNodes ?? address.host, nodes: nodes, overrides: overrides)
    }

    /// The configuration as the nodes' preparation sees it. A removed agent's log and record do not count.
    private var preparedConfiguration: Configuration {
        var fresh: Configuration = configuration
        if removed != nil { fresh.node.dataDirectory += ".new" }
        return fresh
    }

    private mutating func planPreparation(_ survey: SiteSetupSurvey, as login: SQLLogin, _ options: SiteSetupOptions)
        throws
    {
        let numbering: (number: UInt32, renumbers: Bool)? = bridge.map(survey.numbering(in:))
        let number: UInt32? = options.number ?? numbering?.number
        let renumbers: Bool = numbering?.renumbers ?? false
        func prepare(_ configuration: Configuration) -> GaleraSitePreparation {
            var preparation = GaleraSitePreparation(configuration: configuration, administrator: login) { _ in }
            preparation.number = number
            preparation.renumbers = renumbers
            preparation.accountHosts = options.accountHost
            preparation.expectsOptionFile = true
            return preparation
        }
        var trial: GaleraSitePreparation = prepare(preparedConfiguration)
        trial.isDryRun = true
        preview = try trial.run(for: configuration.agentLogin(createsPassword: false))
        preparation = prepare(configuration)
        guard isFirstStart else { return }
        dataSource = bridge.map(survey.dataSource(in:))
        let report: BridgeCheckReport = try BridgeCheckReport(
            from: survey.nodes[0], login: login, number: number, renumbers: renumbers)
        warnings = report.findings.filter { $0.result != .ok }.map(\.message)
    }

    // MARK: The plan as text

    var title: String {
        let role: String = preview == nil ? "a witness" : "a standby site"
        if configuration.cluster.autoBootstrap {
            return "Prepare \(site), whose agent forms a bridge with cluster.peers:"
        }
        guard case .join = mode else { return "Create a bridge, with \(site) as its primary site:" }
        return "Join the bridge\(bridge.map { " of \($0.host)" } ?? ""), with \(site) as \(role):"
    }

    /// Taking over from native replication removes channels, also at the primary site.
    var consent: PlanOptions.Consent { dataSource == .adoption ? .always : .atTerminal }

    var steps: [String] {
        var steps: [String] = removed.map { ["Move the files of the removed agent \($0.node.id) aside."] } ?? []
        if newText != nil {
            steps.append(
                "Write \(path). The other sites must reach this host at \(configuration.node.advertiseAddress ?? "") "
                    + "(--address).")
        }
        if newText != nil, let relay = configuration.relay.advertiseAddress {
            steps.append(
                "The nodes must reach it at \(relay). Its proxy listens on \(configuration.proxy.bindAddress).")
        }
        guard let preview else {
            let effect: String =
                "Make failover automatic. The primary site then takes writes only while its agent reaches another one."
            return steps + (bridge == nil ? [] : [effect])
        }
        var summaries: [String] = []
        for change in preview.changes where !summaries.contains(change.summary) { summaries.append(change.summary) }
        let all: Set<String> = Set(preview.changes.map(\.node))
        steps += summaries.map { summary in
            let nodes: [String] = preview.changes.filter { $0.summary == summary }.map(\.node)
            let isEverywhere: Bool =
                nodes.count > 1 && nodes.count == max(all.count, configuration.galera.endpoints.count)
            return "On \(isEverywhere ? "all \(nodes.count) nodes" : nodes.joined(separator: ", ")), \(summary)."
        }
        if FileManager.default.text(atPath: optionFile) != preview.optionFile {
            steps.append("Write the nodes' option file to \(optionFile).")
        }
        if !restarts.isEmpty {
            steps.append("Stop there, because these nodes need a restart: \(restarts.joined(separator: ", ")).")
        }
        return steps
    }

    /// How a joining site gets its data.
    var dataSteps: [String] {
        guard let dataSource, restarts.isEmpty, case .join(_, let address, _) = mode else { return [] }
        let contents: String? = bridge?.summary.map {
            SiteReloadPreview.Contents(
                databases: $0.contents.databases, tables: $0.contents.tables, bytes: $0.contents.bytes
            )
            .text
        }
        let copy: String =
            "Make \(site) read-only, and copy the primary site's data\(contents.map { " (\($0))" } ?? "")."
        switch dataSource {
        case .copy: return [copy]
        case .seed:
            return [
                copy,
                "At that size a seed, which is a physical copy, is much faster. For that, stop here. Stop this site's nodes, "
                    + "run `wolfscale bridge seed \(address) --token TOKEN --datadir DIRECTORY` on the first, and bootstrap "
                    + "the cluster from it. Then join with a new token.",
            ]
        case .seeded: return ["Make \(site) read-only, and continue where its seed ends."]
        case .kept:
            return ["Take the place of the agent \(configuration.node.id), which must be off. The site keeps its data."]
        case .adoption:
            return [
                "Adopt \(site) with its data: make it read-only, let it catch up, remove the native channels between the "
                    + "sites, and compare them."
            ]
        case .otherData: return ["Leave the data of \(site) as it is, although it does not come from the primary site."]
        }
    }

    // MARK: Carrying it out

    /// Writes the files, and prepares the nodes.
    ///
    /// - Returns: The path of the option file; nil for a witness.
    func carryOut() throws -> String? {
        if let removed {
            let suffix: String = ".removed-\(Int(Date().timeIntervalSince1970))"
            // The configuration goes first: without its data directory, it would look like one that is still to be used.
            try DurableFile.move(path, to: path + suffix)
            try DurableFile.move(removed.node.dataDirectory, to: removed.node.dataDirectory + suffix)
        }
        if let newText {
            try DurableFile.makeDirectoryInheritingOwner(DurableFile.parent(of: path))
            try DurableFile.write(newText, to: path, mode: 0o640, replacing: false)
            DurableFile.giveToOwnerOfFolder(path)
        }
        try DurableFile.makeDirectoryInheritingOwner(configuration.node.dataDirectory)
        guard let preparation else { return nil }
        let outcome: GaleraSitePreparation.RemainingSetup = try preparation.run(
            for: configuration.agentLogin(createsPassword: true))
        try DurableFile.write(outcome.optionFile, to: optionFile, mode: 0o644)
        return optionFile
    }
}
