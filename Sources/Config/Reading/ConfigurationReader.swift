import APIModel
import Foundation
import Platform
import TOMLKit
import WANLink

/// Reads a configuration from TOML and the environment: every problem is found before any is thrown.
package struct ConfigurationReader {
    /// The file name for error messages; nil if the text is not from a file.
    let file: String?
    private let lines: TOMLLineIndex
    private var configuration = Configuration()
    private var problems: [ConfigurationError.Problem] = []

    /// Reads the file at `path`; relative paths in it are taken from its folder.
    package static func read(
        path: String, for use: Configuration.ProcessKind = .node,
        environment: [String: String] = ProcessInfo.processInfo.environment
    ) throws(ConfigurationError) -> Configuration {
        let content: Data
        do { content = try Data(contentsOf: URL(filePath: path)) } catch {
            throw ConfigurationError(
                """
                \(path) cannot be read: \(error.readableReason). Check the path, and that this user may read \
                the file
                """)
        }
        return try read(text: decode(content, of: path), file: path, for: use, environment: environment)
    }

    /// TOML is always UTF-8. Guessing another encoding could change a password.
    private static func decode(_ content: Data, of path: String) throws(ConfigurationError) -> String {
        func refusal(_ name: String, _ encoding: String, line: Int? = nil) -> ConfigurationError {
            let message =
                "the file is \(name), and must be UTF-8. To convert it: iconv -f \(encoding) -t UTF-8 \(path) > NEW"
            return ConfigurationError([.init(source: path, line: line, message: message)])
        }
        if content.starts(with: [0xFF, 0xFE]) || content.starts(with: [0xFE, 0xFF]) {
            throw refusal("UTF-16", "UTF-16")
        }
        if let zero = content.prefix(2).firstIndex(of: 0) {
            throw refusal("UTF-16", zero == 0 ? "UTF-16BE" : "UTF-16LE")
        }
        let lines = content.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        if let index = lines.firstIndex(where: { String(validating: $0, as: UTF8.self) == nil }) {
            throw refusal("in an encoding such as Latin-1 or Windows-1252", "WINDOWS-1252", line: index + 1)
        }
        return String(decoding: content.trimmingPrefix([0xEF, 0xBB, 0xBF]), as: UTF8.self)
    }

    package static func read(
        text: String, file: String? = nil, for use: Configuration.ProcessKind = .node,
        environment: [String: String] = [:]
    ) throws(ConfigurationError) -> Configuration {
        var reader = ConfigurationReader(file: file, text: text)
        try reader.parse(text)
        reader.parse(environment)
        let rules = ConfigurationRules(reader.configuration, for: use)
        for violation in rules.violations { reader.report(violation.key, violation.message) }
        guard reader.problems.isEmpty else {
            throw ConfigurationError(reader.problems.sorted { ($0.line ?? .max) < ($1.line ?? .max) })
        }
        return rules.configuration
    }

    private init(file: String?, text: String) {
        self.file = file
        self.lines = TOMLLineIndex(text)
        configuration.file = file
    }

    // MARK: The file

    private mutating func parse(_ text: String) throws(ConfigurationError) {
        let document: TOMLTable
        do { document = try TOMLTable(string: text) } catch {
            guard let error = error as? TOMLParseError else { throw ConfigurationError("\(error)") }
            let number = error.source.begin.line
            let line =
                text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).dropFirst(max(0, number - 1))
                .first ?? ""
            throw ConfigurationError([
                .init(source: file, line: number, message: error.description + Self.syntaxHint(line))
            ])
        }
        for section in document.keys.sorted(by: { (lines.line(of: $0) ?? 0) < (lines.line(of: $1) ?? 0) }) {
            guard SettingDefinition.sections.contains(section) else {
                report(
                    section,
                    "the section [\(section)] is unknown" + suggestion(section, SettingDefinition.sections, "[", "]"))
                continue
            }
            guard let table = document[section]?.table else {
                report(section, "\(section) is a section: write [\(section)] on a line of its own")
                continue
            }
            for name in table.keys {
                guard let value = table[name] else { continue }
                parse(value, section: section, name: name)
            }
        }
    }

    private mutating func parse(_ value: any TOMLValueConvertible, section: String, name: String) {
        if section == "galera", name == "endpoint" { return parseEndpoints(value) }
        let key = "\(section).\(name)"
        if let reason = SettingDefinition.retired[key] { return noteRetired(key, reason) }
        guard let setting = SettingDefinition.byKey[key] else {
            let siblings = SettingDefinition.all.filter { $0.section == section }.map(\.name)
            let near =
                SpellingSuggestion.of(name, in: siblings).map { "\(section).\($0)" }
                ?? SpellingSuggestion.of(key, in: SettingDefinition.byKey.keys)
            let elsewhere = SettingDefinition.all.first { $0.name == name }?.key
            let hint =
                (near ?? elsewhere).map { "; did you mean \($0)?" } ?? "; `wolfscale init` writes a file with all keys"
            return report(key, "the key \(key) is unknown\(hint)")
        }
        guard let read = SettingValue(value), setting.accepts(read) else {
            return report(key, "\(key) is \(describe(value, of: setting)); wanted: \(setting.expectedValues)")
        }
        setting.write(&configuration, read)
        configuration.given.insert(key)
    }

    private mutating func parseEndpoints(_ value: any TOMLValueConvertible) {
        guard let array = value.array else {
            return report("galera.endpoint", "each endpoint is a section of its own: [[galera.endpoint]]")
        }
        for (index, element) in array.enumerated() {
            guard let table = element.table else {
                configuration.notices.append(
                    "galera.endpoint is ignored unless each one is a section: [[galera.endpoint]]")
                continue
            }
            parseEndpoint(table, place: "galera.endpoint", index: index)
        }
        configuration.given.insert("galera.endpoint")
    }

    private mutating func parseEndpoint(_ table: TOMLTable, place: String, index: Int) {
        var endpoint = Configuration.GaleraEndpoint(host: "")
        for name in table.keys {
            let key = "\(place).\(name)"
            switch (name, table[name].flatMap { SettingValue($0) }) {
            case ("host", .text(let host)) where !host.isEmpty: endpoint.host = host
            case ("port", .integer(let port)) where (1...65_535).contains(port): endpoint.port = port
            case ("weight", .integer(let weight)) where (0...1_000_000).contains(weight): endpoint.weight = weight
            case _ where SettingDefinition.endpointKeys.contains(name):
                report(key, "\(key) is invalid: host is a string, port 1 to 65535, weight 0 or more", occurrence: index)
            default:
                report(
                    key, "the key \(key) is unknown" + suggestion(name, SettingDefinition.endpointKeys),
                    occurrence: index)
            }
        }
        if endpoint.host.isEmpty {
            report(
                place, "an endpoint needs a host; add host = \"NAME\" to this [[galera.endpoint]]", occurrence: index)
        }
        configuration.galera.endpoints.append(endpoint)
    }

    // MARK: The environment

    private mutating func parse(_ environment: [String: String]) {
        for setting in SettingDefinition.all {
            guard let text = environment[setting.variable] else { continue }
            guard let value = setting.parse(text) else {
                let shown = setting.kind == .secret ? "" : " \"\(text)\""
                problems.append(
                    .init(
                        source: setting.variable,
                        message: "the value\(shown) is invalid; wanted: \(setting.expectedValues)"))
                continue
            }
            setting.write(&configuration, value)
            configuration.given.insert(setting.key)
        }
        if let list = environment[Self.endpointsVariable] { parseEndpoints(list: list) }
        var known = Set(SettingDefinition.all.map(\.variable) + [Self.endpointsVariable])
        for (key, reason) in SettingDefinition.retired {
            let variable = "WOLFSCALE_" + key.uppercased().replacingOccurrences(of: ".", with: "_")
            known.insert(variable)
            if environment[variable] != nil { noteRetired(variable, reason) }
        }
        for variable in environment.keys.sorted() where !known.contains(variable) {
            // Other programs' variables may begin with WOLFSCALE_ too: only those that name a section are ours.
            guard SettingDefinition.sections.contains(where: { variable.hasPrefix("WOLFSCALE_\($0.uppercased())_") })
            else {
                continue
            }
            problems.append(.init(source: variable, message: "there is no such key" + suggestion(variable, known)))
        }
    }

    private static let endpointsVariable = "WOLFSCALE_GALERA_ENDPOINTS"

    /// Replaces the Galera endpoints by a comma-separated list of `host` or `host:port`.
    private mutating func parseEndpoints(list: String) {
        configuration.given.insert("galera.endpoint")
        configuration.galera.endpoints = []
        for item in list.split(separator: ",").map({ $0.trimmingCharacters(in: .whitespaces) }) {
            guard let address = PeerAddress(item) ?? PeerAddress("\(item):3306"), address.port != 0 else {
                let message = "\"\(item)\" is invalid; wanted: HOST or HOST:PORT, as galera1,galera2:3307"
                problems.append(.init(source: Self.endpointsVariable, message: message))
                continue
            }
            var endpoint = Configuration.GaleraEndpoint(host: address.host)
            endpoint.port = address.port
            configuration.galera.endpoints.append(endpoint)
        }
    }

    private mutating func noteRetired(_ key: String, _ reason: String) {
        configuration.notices.append("\(key) has no effect any more: \(reason). You can remove it")
    }

    // MARK: Error messages

    /// A hint for TOML syntax errors that come from `my.cnf` habits or from word processors.
    private static func syntaxHint(_ line: Substring) -> String {
        if line.contains(where: "“”„‘’".contains) { return "; replace the typographic quotes by \"" }
        if line.contains("\u{A0}") { return "; replace the no-break spaces by ordinary ones" }
        if line.starts(with: /\s*(;|\/\/)/) { return "; comments begin with #" }
        let isUnquoted = line.wholeMatch(of: /[^=]+=\s*(?!(\d+|true|false)\s*$)[^\s"'\[][^"']*/) != nil
        return isUnquoted
            ? "; put a text in quotes, and write numbers without a unit, and true or false in lower case" : ""
    }

    private func suggestion(
        _ word: String, _ candidates: some Sequence<String>, _ before: String = "", _ after: String = ""
    ) -> String {
        SpellingSuggestion.of(word, in: candidates).map { "; did you mean \(before)\($0)\(after)?" }
            ?? "; correct or remove it"
    }

    private func describe(_ value: any TOMLValueConvertible, of setting: SettingDefinition) -> String {
        if setting.kind == .secret { return "not a text" }
        if let value = SettingValue(value) { return value.description }
        return switch value.type {
        case .table: "a section"
        case .array: "a list that holds more than texts"
        case .double: "a number with a decimal point"
        case .date, .time, .dateTime: "a date or a time"
        case .string, .int, .bool: "a \(value.type)"
        }
    }

    private mutating func report(_ key: String, _ message: String, occurrence: Int = 0) {
        problems.append(.init(source: file, line: lines.line(of: key, occurrence: occurrence), message: message))
    }
}

extension SettingValue {
    /// Converts a TOML value. Returns nil for types that no setting accepts: floats, dates, tables and mixed lists.
    init?(_ value: any TOMLValueConvertible) {
        switch value.type {
        case .string: self = .text(value.string ?? "")
        case .int: self = .integer(value.int ?? 0)
        case .bool: self = .boolean(value.bool ?? false)
        case .array:
            guard let array = value.array else { return nil }
            let texts = array.compactMap { $0.type == .string ? $0.string : nil }
            guard texts.count == array.count else { return nil }
            self = .list(texts)
        default: return nil
        }
    }
}

/// Finds the line numbers of keys, which the parser omits. Handles only `key = value` under `[section]`.
struct TOMLLineIndex {
    private var found: [String: [Int]] = [:]

    init(_ text: String) {
        var section = ""
        for (index, line) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
            let line = line.drop { $0 == " " || $0 == "\t" }
            if line.hasPrefix("[") {
                section = line.drop { $0 == "[" }.prefix { $0 != "]" }.filter { $0 != " " && $0 != "\"" }
                found[section, default: []].append(index + 1)
            } else if !line.hasPrefix("#"), let equals = line.firstIndex(of: "=") {
                let name = line[..<equals].filter { $0 != " " && $0 != "\t" && $0 != "\"" }
                found[section.isEmpty ? name : "\(section).\(name)", default: []].append(index + 1)
            }
        }
    }

    /// - Parameter key: `section`, or `section.name`.
    func line(of key: String, occurrence: Int = 0) -> Int? {
        let lines = found[key] ?? key.lastIndex(of: ".").flatMap { found[String(key[..<$0])] } ?? []
        return lines.indices.contains(occurrence) ? lines[occurrence] : lines.last
    }
}
