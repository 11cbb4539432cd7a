import Testing

@testable import APIModel
@testable import Config

@Suite struct ConfigurationTemplateTests {
    @Test func theTemplateSaysNothingThatIsNotTheDefault() throws {
        let text = ConfigurationTemplate.render(["node.id": .text("a")])
        let configuration = try ConfigurationReader.read(text: text)
        let minimal = try ConfigurationReader.read(text: ConfigurationReaderTests.minimal)
        #expect(configuration == minimal)
    }

    @Test func theCommentedDefaultsAreTheDefaults() throws {
        let uncommented = ConfigurationTemplate.render(["node.id": .text("a")]).split(separator: "\n").compactMap {
            line in
            guard line.hasPrefix("# "), line.contains(" = "), !line.contains("(e.g.)") else {
                return line.hasPrefix("#") ? nil : String(line)
            }
            let key = line.dropFirst(2).prefix { $0 != " " }
            return SettingDefinition.all.contains { $0.name == key } ? String(line.dropFirst(2)) : nil
        }
        // The endpoint's example lines follow [galera] and are no keys of that section.
        let text = uncommented.filter { !$0.hasPrefix("host = \"galera1\"") }
        var configuration = try ConfigurationReader.read(
            text: withoutEndpointExample(text).joined(separator: "\n"))
        let given = configuration.given
        configuration.given = ["node.id"]
        let minimal = try ConfigurationReader.read(text: ConfigurationReaderTests.minimal)
        #expect(configuration == minimal)
        let withDefaults = SettingDefinition.all.filter { $0.defaultValue != nil }.map(\.key)
        #expect(given.isSuperset(of: withDefaults))
    }

    private func withoutEndpointExample(_ lines: [String]) -> [String] {
        var isGalera = false
        return lines.filter { line in
            if line.hasPrefix("[") { isGalera = line == "[galera]" }
            return !isGalera || line.hasPrefix("[")
                || SettingDefinition.all.contains { $0.section == "galera" && line.hasPrefix("\($0.name) = ") }
        }
    }

    @Test func everyKeySurvivesTheFile() throws {
        var values: [String: SettingValue] = [:]
        for setting in SettingDefinition.all {
            switch setting.kind {
            case .text, .secret: values[setting.key] = .text("a\"\\\t\u{1}é")
            default: break
            }
        }
        values["node.id"] = .text("a")
        values["backup.destination"] = .text("/a\"\\é")
        values["hooks.url"] = .text("https://a\"\\é")
        values["backup.schedule"] = .text("02:30")
        let configuration = try ConfigurationReader.read(text: ConfigurationTemplate.render(values))
        for (key, value) in values { #expect(SettingDefinition.byKey[key]?.read(configuration) == value, "\(key)") }
    }

    @Test func everySettingIsDocumentedAndItsDefaultFits() {
        #expect(SettingDefinition.byKey.count == SettingDefinition.all.count)
        for setting in SettingDefinition.all {
            #expect(setting.doc.hasSuffix("."), "\(setting.key)")
            if let fallback = setting.defaultValue { #expect(setting.accepts(fallback), "\(setting.key)") }
            if setting.defaultValue == nil, setting.kind != .secret {
                #expect(!setting.example.isEmpty, "\(setting.key)")
            }
        }
    }

    @Test(arguments: [
        ("bind_adress", "bind_address"), ("hertbeat_interval_ms", "heartbeat_interval_ms"), ("prot", "port"),
    ])
    func theNearestKeyIsFound(slip: String, key: String) {
        #expect(SpellingSuggestion.of(slip, in: SettingDefinition.all.map(\.name)) == key)
    }

    @Test func distancesCountChanges() {
        #expect(SpellingSuggestion.distance("", "abc") == 3)
        #expect(SpellingSuggestion.distance("abc", "abc") == 0)
        #expect(SpellingSuggestion.distance("abcd", "acbd") == 1)
        #expect(SpellingSuggestion.distance("kitten", "sitting") == 3)
        #expect(SpellingSuggestion.of("completely different", in: ["port"]) == nil)
    }
}
