import Platform
import Probes
import ServerSettings

/// Judges the settings of one site's nodes by the ``SettingCatalog``. It performs no I/O.
struct SettingFindings {
    let nodes: [(name: String, settings: NodeSettings)]
    /// Whether the site is part of a bridge already, so that a finding must not stop it.
    let isInBridge: Bool

    private static let listedMax: Int = 20

    init(_ nodes: [(name: String, settings: NodeSettings)], isInBridge: Bool = false) {
        self.nodes = nodes
        self.isInBridge = isInBridge || nodes.contains(where: \.settings.isInBridge)
    }

    /// Why the site must not become part of a bridge. `wolfscale bridge prepare` cannot fix these.
    var obstacles: [String] { isInBridge ? [] : refusals.map(\.message) }

    /// The findings that refuse a new site.
    var refusals: [DiagnosticCheck] { unmet { $0.enforcement == .refused } + damage }

    /// The findings of `wolfscale bridge check`, except for the ``obstacles`` and what `bridge prepare` changes.
    var beforePreparation: [DiagnosticCheck] {
        (isInBridge ? refusals : []) + unmet { !$0.isPrepared && $0.enforcement == .warned }
            + differences + untested(ServerVersion.Series.tested)
    }

    /// The findings of `wolfscale validate`.
    var afterPreparation: [DiagnosticCheck] {
        unmet(Self.isReported) + damage + differences + untested(ServerVersion.Series.tested)
    }

    /// The warnings of a running agent. A release that the manual accepts is no lasting warning.
    var whileRunning: [DiagnosticCheck] {
        unmet(Self.isReported) + damage + differences + untested(ServerVersion.Series.accepted)
    }

    /// ``ReplicationFilter`` reports the filters, and a feature reports what only it needs.
    private static func isReported(_ requirement: SettingRequirement) -> Bool {
        requirement.enforcement != .filter && requirement.enforcement != .whenUsed
    }

    /// One finding for each wrong value, with all nodes that have it.
    private func unmet(_ includes: (SettingRequirement) -> Bool) -> [DiagnosticCheck] {
        let settings: [RestrictedSetting] = [.variable, .providerOption].flatMap(SettingCatalog.requirements)
        return settings.filter { includes($0.requirement) }.flatMap { setting in
            let enforcement: SettingRequirement.Enforcement = setting.requirement.enforcement
            let fails: Bool = enforcement == .required || enforcement == .refused && !isInBridge
            return grouped { $0.unacceptedValue(of: setting) }.map { names, value in
                DiagnosticCheck(
                    setting.requirement.checkName, fails ? .failed : .warning,
                    "\(names): \(setting.name) is \(value): \(setting.reason); \(setting.remedy)")
            }
        }
    }

    /// A disabled scheduler gives the same error, and has a finding of its own.
    private var damage: [DiagnosticCheck] {
        grouped { $0.variables["event_scheduler"] == "DISABLED" ? nil : $0.systemTableFailure }.map {
            DiagnosticCheck(
                "system_tables", isInBridge ? .warning : .failed,
                "\($0): the server cannot use mysql.proc or mysql.event (\($1)), so copies, backups and switchovers fail; "
                    + "run mariadb-upgrade --force there, and restart the node")
        }
    }

    /// The settings that must be equal, but differ between the site's own nodes.
    private var differences: [DiagnosticCheck] {
        guard let first = nodes.first else { return [] }
        return nodes.dropFirst().flatMap { node in
            node.settings.compared.differences(from: first.settings.compared).map {
                DiagnosticCheck(
                    "settings_differ", .warning,
                    "\(node.name) has other settings than \(first.name): \($0.description). Use the same settings on "
                        + "all nodes, or else \($0.family.note)")
            }
        }
    }

    private func untested(_ known: [ServerVersion.Series]) -> [DiagnosticCheck] {
        let releases: [String] = grouped { settings in
            guard let version = settings.variables["version"] else { return nil }
            return ServerVersion(version).map { known.contains($0.series) } == true ? nil : version
        }.map { "\($0): the release \($1) was not tested with this WolfScale; rehearse on a staging copy first" }
        let variables: [String] = grouped { Self.list($0.unknownChanged + $0.unknownProviderOptions) }.map {
            "\($0): these settings were not tested with this WolfScale: \($1). Rehearse with them on a staging copy first"
        }
        let tables: [String] = grouped { settings in
            Self.list(settings.systemTables.filter { SettingCatalog.family(of: $0, .systemTable) == nil })
        }.map {
            "\($0): these tables in the mysql schema are unknown to this WolfScale: \($1). A copy by SQL leaves them out, "
                + "and a write to one then stops the standby site. If they are yours, move them to another database"
        }
        return (releases + variables + tables).map { DiagnosticCheck("not_tested", .warning, $0) }
    }

    private static func list(_ names: [String]) -> String? {
        names.isEmpty ? nil : (names.prefix(listedMax) + (names.count > listedMax ? ["…"] : [])).joined(separator: ", ")
    }

    /// Each value that `read` finds, with the names of the nodes that have it.
    private func grouped(_ read: (NodeSettings) -> String?) -> [(names: String, value: String)] {
        let found: [(name: String, value: String)] = nodes.compactMap { node in
            read(node.settings).map { (node.name, $0) }
        }
        return Dictionary(grouping: found, by: \.value).sorted { $0.key < $1.key }.map {
            ($1.map(\.name).joined(separator: ", "), $0)
        }
    }
}

extension NodeSettings {
    /// The settings that `wolfscale bridge prepare` ensures on this kind of server and release.
    var preparedSettings: [RestrictedSetting] {
        SettingCatalog.requirements(of: .variable).filter { $0.requirement.isPrepared && value(of: $0) != nil }
    }

    /// Nil if the node's value is accepted, or if the setting does not apply to the node.
    func unacceptedValue(of setting: RestrictedSetting) -> String? {
        value(of: setting).flatMap { setting.requirement.accepts($0) ? nil : $0 }
    }

    private func value(of setting: RestrictedSetting) -> String? {
        let major: Int = variables["version"].flatMap { ServerVersion($0) }?.major ?? .max
        guard setting.requirement.appliesToOrdinaryServer || !isOrdinaryServer,
            major >= setting.requirement.firstMajorVersion
        else { return nil }
        return setting.kind == .providerOption ? providerOptions[setting.name] : variables[setting.name]
    }

    /// Galera does not show an option's default, so any unknown option counts that is not turned off.
    fileprivate var unknownProviderOptions: [String] {
        providerOptions.filter { name, value in
            SettingCatalog.family(of: name, .providerOption) == nil && !["", "0", "no", "false"].contains(value)
        }.keys.sorted()
    }
}
