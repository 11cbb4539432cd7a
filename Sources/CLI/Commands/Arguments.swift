import ArgumentParser
import WANLink

/// A time as commands take it: `90s`, `30m`, `1h`, `2d`.
enum DurationArgument {
    /// nil for what is no time, and for more than `secondsMax`.
    static func seconds(_ text: String, atMost secondsMax: Int) -> Int? {
        let units: [Character: Int] = ["s": 1, "m": 60, "h": 3_600, "d": 86_400]
        guard let last = text.last, let unit = units[last], let number = Int(text.dropLast()),
            number > 0, number <= secondsMax
        else { return nil }
        let seconds = number * unit
        return seconds <= secondsMax ? seconds : nil
    }
}

/// An address as commands take it.
enum PeerAddressArgument {
    /// Whether `text` is `host:port` with a port to dial.
    static func isValid(_ text: String) -> Bool { PeerAddress(text).map { $0.port != 0 } ?? false }
}

/// A file, a folder or a bucket. An empty one comes from a script's variable that is not set, and would name another place.
struct PathArgument: ExpressibleByArgument {
    let path: String

    init?(argument: String) {
        guard !argument.isEmpty else { return nil }
        path = argument
    }
}
