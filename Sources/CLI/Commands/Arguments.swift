import ArgumentParser
import WANLink

/// Parses a duration on the command line: `90s`, `30m`, `1h`, `2d`.
enum DurationArgument {
    /// Returns nil if `text` is not a duration, or exceeds `secondsMax`.
    static func seconds(_ text: String, atMost secondsMax: Int) -> Int? {
        let units: [Character: Int] = ["s": 1, "m": 60, "h": 3_600, "d": 86_400]
        guard let last = text.last, let unit = units[last], let number = Int(text.dropLast()),
            number > 0, number <= secondsMax
        else { return nil }
        let seconds = number * unit
        return seconds <= secondsMax ? seconds : nil
    }
}

/// Validates an address on the command line.
enum PeerAddressArgument {
    /// Whether `text` is `host:port` with a non-zero port.
    static func isValid(_ text: String) -> Bool { PeerAddress(text).map { $0.port != 0 } ?? false }
}

/// A path or bucket argument that must not be empty. An unset shell variable would otherwise select the wrong location.
struct PathArgument: ExpressibleByArgument {
    let path: String

    init?(argument: String) {
        guard !argument.isEmpty else { return nil }
        path = argument
    }
}
