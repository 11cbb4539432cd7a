import Foundation

extension Date {
    /// Reads a time like `2026-12-17T14:05:00Z`, with fractions of a second or without.
    package init?(iso8601 text: String) {
        let formats = [Date.ISO8601FormatStyle(), Date.ISO8601FormatStyle(includingFractionalSeconds: true)]
        guard let date = formats.lazy.compactMap({ try? $0.parse(text) }).first else { return nil }
        self = date
    }
}

/// Formats an estimated duration: `40 s`, `12 min`, `3 h 5 min`.
package func roughTime(seconds: Double) -> String {
    let whole = Int(min(max(seconds, 0), 1e9).rounded(.up))
    if whole < 120 { return "\(whole) s" }
    if whole < 7_200 { return "\(whole / 60) min" }
    return "\(whole / 3_600) h \(whole % 3_600 / 60) min"
}
