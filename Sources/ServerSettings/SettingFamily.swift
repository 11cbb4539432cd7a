/// Settings of MariaDB or Galera that a bridge treats alike.
public struct SettingFamily: Sendable {
    public enum Kind: String, Sendable, CaseIterable {
        case variable
        /// An item of `wsrep_provider_options`.
        case providerOption = "provider_option"
        /// An option of the SST script or of `mariadb-backup`. Only the node's option files have it.
        case transferOption = "transfer_option"
        /// A table in the `mysql` schema.
        case systemTable = "system_table"
    }

    public enum Treatment: Sendable {
        /// No value changes what a bridge does.
        case irrelevant
        /// A bridge depends on the setting, and works with any value.
        case supported
        /// All nodes of all sites need the same value.
        case equal(Comparison)
        /// The setting describes one site or node, so it is never shipped, copied or compared.
        case perSite
        /// Some values break a feature.
        case unsupported(SettingRequirement)
    }

    /// What follows if two sites differ. Status warns of each difference.
    public enum Comparison: Sendable {
        case warns
        /// The proxy also sends no reads to a database that differs from the primary. (I17)
        case redirectsReads
        /// A new site is also refused, because replication would stop or create other tables.
        case refusesJoin
        case refusesJoinAndRedirectsReads

        public var changesResults: Bool { self == .redirectsReads || self == .refusesJoinAndRedirectsReads }
        public var isRequired: Bool { self == .refusesJoin || self == .refusesJoinAndRedirectsReads }
    }

    public let topic: String
    /// The names in lower case. One that ends in `*` stands for all with that prefix.
    public let names: [String]
    public let treatment: Treatment
    /// A clause for messages and the manual: what goes wrong, or else what the bridge does about the settings.
    public let note: String

    /// - Parameter names: Separated by white space.
    init(_ treatment: Treatment, _ topic: String, _ names: String, note: String = "") {
        self.treatment = treatment
        self.topic = topic
        self.names = names.split(whereSeparator: \.isWhitespace).map(String.init)
        self.note = note
    }

    public var requirement: SettingRequirement? {
        guard case .unsupported(let requirement) = treatment else { return nil }
        return requirement
    }

    public var comparison: Comparison? {
        guard case .equal(let comparison) = treatment else { return nil }
        return comparison
    }

    public var isPerSite: Bool { if case .perSite = treatment { true } else { false } }
}

/// The values of a setting with which a feature works.
public struct SettingRequirement: Sendable {
    public enum Accepted: Sendable {
        /// One of these, in upper case. The first is the one to recommend.
        case values([String])
        /// A list without any of these items.
        case without([String])
        /// Anything but 0. The associated value is the one to recommend.
        case nonZero(String)
    }

    public enum Enforcement: Sendable {
        /// `wolfscale validate` fails, because no bridge can work.
        case required
        /// The setting drops changes, so each probe checks it, and status raises an alarm.
        case filter
        /// A site cannot be set up. A bridge that already runs only warns.
        case refused
        case warned
        /// The feature is refused or fails when it is used, and names the setting.
        case whenUsed
    }

    public let accepted: Accepted
    /// What does not work otherwise.
    public let feature: String
    public let enforcement: Enforcement
    /// Whether `wolfscale bridge prepare` sets the recommended value.
    public var isPrepared: Bool = false
    /// Whether the setting can be changed without a restart.
    public var isDynamic: Bool = true
    public var appliesToOrdinaryServer: Bool = true
    /// Whether only some supported releases have the setting.
    public var isNew: Bool = false
    /// Releases before this major version work with any value.
    public var firstMajorVersion: Int = 0
    /// Replaces the advice to set the recommended value.
    public var remedy: String?
    /// The name of a finding in JSON output.
    public var checkName: String = "galera"

    public func accepts(_ value: String) -> Bool {
        switch accepted {
        case .values(let values): values.contains(value.uppercased())
        case .without(let items): !value.uppercased().split(separator: ",").contains { items.contains(String($0)) }
        case .nonZero: value != "0"
        }
    }

    /// Empty if the setting must be removed.
    public var recommended: String {
        switch accepted {
        case .values(let values): values[0]
        case .without: ""
        case .nonZero(let value): value
        }
    }
}
