/// Every setting of the supported MariaDB and Galera releases, and what a bridge does about it. (Decision 77)
///
/// All checks of a site's settings, and the manual's page about them, are derived from this table.
public enum SettingCatalog {
    public static func families(of kind: SettingFamily.Kind) -> [SettingFamily] {
        switch kind {
        case .variable: variables
        case .providerOption: providerOptions
        case .transferOption: transferOptions
        case .systemTable: systemTables
        }
    }

    /// Nil if the setting is unknown. An exact name takes precedence over a prefix.
    public static func family(of name: String, _ kind: SettingFamily.Kind) -> SettingFamily? {
        guard let index = indexes[kind] else { return nil }
        return index.exact[name] ?? index.prefixes.first { name.hasPrefix($0.prefix) }?.family
    }

    /// The settings of one kind that have a requirement, in the order of the table.
    public static func requirements(of kind: SettingFamily.Kind) -> [RestrictedSetting] {
        families(of: kind).flatMap { family in
            family.names.compactMap { name in
                family.requirement.map {
                    RestrictedSetting(name: name, kind: kind, requirement: $0, reason: family.note)
                }
            }
        }
    }

    /// The variables that must be equal at all sites.
    public static let comparedVariables: [String] = variables.filter { $0.comparison != nil }.flatMap(\.names)

    /// The compared variables that change the results of queries.
    public static let resultVariables: [String] =
        variables.filter { $0.comparison?.changesResults == true }.flatMap(\.names)

    /// The tables of the `mysql` schema whose rows no other server may get.
    public static let localSystemTables: Set<String> = Set(systemTables.filter(\.isPerSite).flatMap(\.names))

    private static let variables: [SettingFamily] =
        restrictedVariables + equalVariables + supportedVariables + irrelevantVariables

    private static let indexes: [SettingFamily.Kind: Index] = Dictionary(
        uniqueKeysWithValues: SettingFamily.Kind.allCases.map { ($0, Index(families(of: $0))) })

    private struct Index {
        var exact: [String: SettingFamily] = [:]
        var prefixes: [(prefix: String, family: SettingFamily)] = []

        init(_ families: [SettingFamily]) {
            for family in families {
                for name in family.names {
                    if name.hasSuffix("*") {
                        prefixes.append((String(name.dropLast()), family))
                    } else {
                        exact[name] = family
                    }
                }
            }
        }
    }
}

/// One setting of which some values are unsupported.
public struct RestrictedSetting: Sendable {
    public let name: String
    public let kind: SettingFamily.Kind
    public let requirement: SettingRequirement
    /// What goes wrong with another value, as a clause.
    public let reason: String

    /// How to give a node the recommended value, as a clause.
    public var remedy: String {
        if let remedy = requirement.remedy { return remedy }
        let value: String = requirement.recommended
        if kind == .providerOption { return "remove \(name) from wsrep_provider_options, and restart the node" }
        if requirement.isDynamic {
            return "SET GLOBAL \(name)=\(value.isEmpty ? "''" : value), and put it under [mariadb]"
        }
        return value.isEmpty
            ? "remove \(name) from the option file, and restart the node"
            : "put \(name)=\(value) under [mariadb], and restart the node"
    }
}
