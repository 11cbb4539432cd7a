import Foundation
import Platform
import WANLink

/// A setting's value, as read from the file or the environment.
package enum SettingValue: Sendable, Equatable, CustomStringConvertible {
    case text(String)
    case integer(Int)
    case boolean(Bool)
    case list([String])

    var text: String? { if case .text(let text) = self { text } else { nil } }
    var integer: Int? { if case .integer(let number) = self { number } else { nil } }
    var list: [String]? { if case .list(let texts) = self { texts } else { nil } }

    /// The value in TOML syntax.
    package var description: String {
        switch self {
        case .text(let text): text.quoted
        case .integer(let number): String(number)
        case .boolean(let flag): String(flag)
        case .list(let texts): "[" + texts.map(\.quoted).joined(separator: ", ") + "]"
        }
    }
}

/// Describes one setting: its name, type, documentation and property in ``Configuration``. The property's initial value
/// is the default.
package struct SettingDefinition: Sendable {
    package enum Kind: Sendable, Equatable {
        case text
        /// A string that is never printed.
        case secret
        /// A `host:port` address. With `anyPort`, port 0 is allowed and selects a free port.
        case address(anyPort: Bool)
        case path
        case integer(ClosedRange<Int>)
        case boolean
        case choice([String])
        case texts
        case addresses
    }

    package let section: String
    package let name: String
    package let kind: Kind
    /// The setting's description, for the file that `wolfscale init` writes and for docs/reference/settings.md.
    let doc: String
    /// The example value that the generated file shows if the setting has no default.
    let example: String
    package let read: @Sendable (Configuration) -> SettingValue?
    /// Stores a value in the configuration. The value must be valid for ``kind``.
    package let write: @Sendable (inout Configuration, SettingValue) -> Void

    package var key: String { "\(section).\(name)" }
    /// The environment variable that overrides the setting: `WOLFSCALE_SECTION_KEY`.
    package var variable: String { "WOLFSCALE_\(section.uppercased())_\(name.uppercased())" }
    var defaultValue: SettingValue? { read(Configuration()) }

    /// Describes the valid values, for error messages.
    package var expectedValues: String {
        switch kind {
        case .text, .secret: "a text in quotes"
        case .address(let anyPort): "an address as \"host:port\"" + (anyPort ? "" : " with a port from 1 to 65535")
        case .path: "a path in quotes"
        case .integer(let range): "an integer from \(range.lowerBound) to \(range.upperBound)"
        case .boolean: "true or false"
        case .choice(let choices): "one of " + choices.map { "\"\($0)\"" }.joined(separator: ", ")
        case .texts: "a list of texts, as [\"…\", \"…\"]"
        case .addresses: "a list of addresses, as [\"db1:7654\", \"db2:7654\"]"
        }
    }

    func accepts(_ value: SettingValue) -> Bool {
        switch (kind, value) {
        case (.text, .text), (.secret, .text), (.boolean, .boolean), (.texts, .list): true
        case (.path, .text(let path)): !path.isEmpty
        case (.address(let anyPort), .text(let text)): PeerAddress(text).map { anyPort || $0.port != 0 } ?? false
        case (.addresses, .list(let texts)): texts.allSatisfy { PeerAddress($0).map { $0.port != 0 } ?? false }
        case (.integer(let range), .integer(let number)): range.contains(number)
        case (.choice(let choices), .text(let text)): choices.contains(text)
        case (.text, _), (.secret, _), (.boolean, _), (.texts, _), (.path, _), (.address, _), (.addresses, _),
            (.integer, _), (.choice, _):
            false
        }
    }

    /// Parses the value of an environment variable; nil if it is invalid.
    package func parse(_ text: String) -> SettingValue? {
        let value: SettingValue?
        switch kind {
        case .text, .secret, .address, .path, .choice: value = .text(text)
        case .integer: value = Int(text).map { .integer($0) }
        case .boolean:
            switch text.lowercased() {
            case "true", "1", "yes", "on": value = .boolean(true)
            case "false", "0", "no", "off": value = .boolean(false)
            default: value = nil
            }
        case .texts, .addresses:
            value = .list(text.split(separator: ",").map { $0.trimmingCharacters(in: [" "]) })
        }
        return value.flatMap { accepts($0) ? $0 : nil }
    }
}

/// Constructors that bind each type of setting to a property of ``Configuration``.
extension SettingDefinition {
    typealias Path<Value> = WritableKeyPath<Configuration, Value> & Sendable

    static func text(
        _ key: String, _ path: any Path<String>, kind: Kind = .text, example: String = "\"\"", _ doc: String
    ) -> SettingDefinition {
        SettingDefinition(key, path, kind, example, doc, encode: { $0.isEmpty ? nil : .text($0) }, decode: \.text)
    }

    static func text(_ key: String, _ path: any Path<String?>, kind: Kind = .text, example: String, _ doc: String)
        -> SettingDefinition
    {
        SettingDefinition(key, path, kind, example, doc, encode: { $0.map { .text($0) } }, decode: { $0.text })
    }

    static func integer(_ key: String, _ path: any Path<Int>, _ range: ClosedRange<Int>, _ doc: String)
        -> SettingDefinition
    {
        SettingDefinition(key, path, .integer(range), "", doc, encode: { .integer($0) }, decode: \.integer)
    }

    static func integer(
        _ key: String, _ path: any Path<Int?>, _ range: ClosedRange<Int>, example: String, _ doc: String
    ) -> SettingDefinition {
        SettingDefinition(
            key, path, .integer(range), example, doc, encode: { $0.map { .integer($0) } }, decode: { $0.integer })
    }

    static func boolean(_ key: String, _ path: any Path<Bool>, _ doc: String) -> SettingDefinition {
        SettingDefinition(key, path, .boolean, "", doc, encode: { .boolean($0) }, decode: { $0 == .boolean(true) })
    }

    static func choice<Choice>(_ key: String, _ path: any Path<Choice>, _ doc: String) -> SettingDefinition
    where Choice: RawRepresentable<String> & CaseIterable & Sendable {
        SettingDefinition(
            key, path, .choice(Choice.allCases.map(\.rawValue)), "", doc, encode: { .text($0.rawValue) },
            decode: { $0.text.flatMap(Choice.init) })
    }

    static func list(_ key: String, _ path: any Path<[String]>, kind: Kind = .texts, _ doc: String) -> SettingDefinition
    {
        SettingDefinition(key, path, kind, "", doc, encode: { .list($0) }, decode: \.list)
    }

    private init<Value>(
        _ key: String, _ path: any Path<Value>, _ kind: Kind, _ example: String, _ doc: String,
        encode: @escaping @Sendable (Value) -> SettingValue?, decode: @escaping @Sendable (SettingValue) -> Value?
    ) {
        let parts = key.split(separator: ".").map(String.init)
        self.init(section: parts[0], name: parts[1], kind: kind, doc: doc, example: example) { configuration in
            encode(configuration[keyPath: path])
        } write: { configuration, value in
            if let value = decode(value) { configuration[keyPath: path] = value }
        }
    }
}
