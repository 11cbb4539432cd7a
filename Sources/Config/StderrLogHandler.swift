import CoreFoundation
import Foundation
import Glibc
import Logging
import Platform

/// Logs text or JSON lines. Each line is one `write`, so that lines of several threads do not mix.
package struct StderrLogHandler: LogHandler {
    let label: String
    let format: Configuration.LogFormat
    package var logLevel: Logger.Level
    package var metadata: Logger.Metadata = [:]
    package var metadataProvider: Logger.MetadataProvider?

    /// Installs this handler for all loggers. Call it once per process.
    package static func bootstrap(level: Configuration.LogLevel, format: Configuration.LogFormat) {
        let level = Logger.Level(rawValue: level.rawValue) ?? .info
        LoggingSystem.bootstrap { StderrLogHandler(label: $0, format: format, logLevel: level) }
    }

    package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    package func log(event: LogEvent) {
        var all = metadata
        if let provided = metadataProvider?.get() { all.merge(provided) { $1 } }
        if let explicit = event.metadata { all.merge(explicit) { $1 } }
        let time = LogLineTimestamp.text(of: LogLineTimestamp.now())
        let line =
            switch format {
            case .text:
                LogLineFormat.text(time: time, level: event.level, message: event.message.description, metadata: all)
            case .json:
                LogLineFormat.json(
                    time: time, level: event.level, label: label, message: event.message.description, metadata: all)
            }
        try? BlockingFileDescriptor(STDERR_FILENO).write(Array((line.escapingControlCharacters() + "\n").utf8))
    }
}

enum LogLineFormat {
    /// Formats a log line such as `2026-11-23T05:44:51.123Z info  a sentence key=value key="a value"`.
    static func text(time: String, level: Logger.Level, message: String, metadata: Logger.Metadata) -> String {
        var line = "\(time) \(level.rawValue.padding(toLength: 8, withPad: " ", startingAt: 0)) \(oneLine(message))"
        for (key, value) in metadata.sorted(by: { $0.key < $1.key }) {
            let text = oneLine("\(value)")
            line +=
                text.contains(where: { $0 == " " || $0 == "\"" || $0 == "=" }) || text.isEmpty
                ? " \(key)=\"\(text.replacingOccurrences(of: "\"", with: "\\\""))\"" : " \(key)=\(text)"
        }
        return line
    }

    /// Formats a log line as a JSON object with `time`, `level`, `label`, `message` and the metadata's keys.
    static func json(
        time: String, level: Logger.Level, label: String, message: String, metadata: Logger.Metadata
    ) -> String {
        var fields = [("time", time), ("level", level.rawValue), ("label", label), ("message", message)]
            .map { "\($0.0.quoted):\($0.1.quoted)" }
        for (key, value) in metadata.sorted(by: { $0.key < $1.key }) {
            let name = ["time", "level", "label", "message"].contains(key) ? "metadata.\(key)" : key
            fields.append("\(name.quoted):\(json(value))")
        }
        return "{" + fields.joined(separator: ",") + "}"
    }

    private static func json(_ value: Logger.Metadata.Value) -> String {
        switch value {
        case .string(let text): text.quoted
        case .stringConvertible(let value): "\(value)".quoted
        case .array(let values): "[" + values.map(json).joined(separator: ",") + "]"
        case .dictionary(let values):
            "{" + values.sorted { $0.key < $1.key }.map { "\($0.key.quoted):\(json($0.value))" }.joined(separator: ",")
                + "}"
        }
    }

    /// Replaces control characters, so that text from peers and databases cannot forge a log line.
    private static func oneLine(_ text: String) -> String {
        guard text.unicodeScalars.contains(where: { $0.value < 0x20 || $0.value == 0x7F }) else { return text }
        return String(
            String.UnicodeScalarView(text.unicodeScalars.map { $0.value < 0x20 || $0.value == 0x7F ? " " : $0 }))
    }
}

/// Wall-clock time in UTC with milliseconds, ISO 8601.
enum LogLineTimestamp {
    static func now() -> Int { Int(Date().timeIntervalSince1970 * 1_000) }

    /// - Parameter milliseconds: The time since the Unix epoch.
    static func text(of milliseconds: Int) -> String {
        // The fraction is formatted separately, because a `Date` cannot hold most milliseconds exactly.
        let seconds = Date(timeIntervalSince1970: Double(milliseconds / 1_000)).formatted(.iso8601)
        return "\(seconds.dropLast()).\(String(1_000 + milliseconds % 1_000).dropFirst())Z"
    }
}
