/// A Prometheus metric with its current samples.
public struct MetricFamily: Sendable, Equatable {
    public enum Kind: String, Sendable { case counter, gauge, histogram }

    public struct Sample: Sendable, Equatable {
        /// The suffix of the metric's name for a histogram sample: `_bucket`, `_sum` or `_count`.
        public var suffix = ""
        public var labels: [Label] = []
        public var value: Double
    }

    public struct Label: Sendable, Equatable {
        public var name: String
        public var value: String

        public init(name: String, value: String) {
            self.name = name
            self.value = value
        }
    }

    /// The metric's name, such as `wolfscale_raft_term`. Counters end in `_total`, and units are base units.
    public var name: String
    public var kind: Kind
    /// The metric's HELP text, one sentence long.
    public var help: String
    public var samples: [Sample]

    public init(name: String, kind: Kind, help: String, samples: [Sample]) {
        self.name = name
        self.kind = kind
        self.help = help
        self.samples = samples
    }

    public static func gauge(_ name: String, _ help: String, _ value: Double?) -> MetricFamily {
        MetricFamily(name: name, kind: .gauge, help: help, samples: value.map { [Sample(value: $0)] } ?? [])
    }

    public static func gauge(_ name: String, _ help: String, _ value: UInt64) -> MetricFamily {
        gauge(name, help, Double(value))
    }

    public static func gauge(_ name: String, _ help: String, _ value: Bool) -> MetricFamily {
        gauge(name, help, value ? 1 : 0)
    }

    public static func counter(_ name: String, _ help: String, _ value: Double) -> MetricFamily {
        MetricFamily(name: name, kind: .counter, help: help, samples: [Sample(value: value)])
    }

    public static func counter(_ name: String, _ help: String, _ value: UInt64) -> MetricFamily {
        counter(name, help, Double(value))
    }

    /// - Parameter samples: The buckets, sum and count that a ``DurationHistogram`` produces.
    public static func histogram(_ name: String, _ help: String, _ samples: [Sample]) -> MetricFamily {
        MetricFamily(name: name, kind: .histogram, help: help, samples: samples)
    }

    /// A metric with one labelled sample per item. Items for which `value` returns nil are skipped.
    public static func each<Item>(
        _ kind: Kind, _ name: String, _ help: String, _ items: some Sequence<Item>,
        _ value: (Item) -> (labels: KeyValuePairs<String, String>, value: Double)?
    ) -> MetricFamily {
        MetricFamily(
            name: name, kind: kind, help: help,
            samples: items.compactMap { value($0) }.map { one in
                Sample(labels: one.labels.map { Label(name: $0.key, value: $0.value) }, value: one.value)
            })
    }

    /// A state set: a gauge that is 1 for the current state and 0 for the others, so that a transition changes values
    /// rather than series.
    public static func state(
        _ name: String, _ help: String, _ words: [String], is current: String, label: String = "state"
    ) -> MetricFamily {
        let all = words.contains(current) ? words : words + [current]
        return each(.gauge, name, help, all) { (["\(label)": $0], $0 == current ? 1 : 0) }
    }
}

/// A latency histogram whose buckets have inclusive upper bounds.
public struct DurationHistogram: Sendable, Hashable {
    /// The buckets' upper bounds in seconds, ascending.
    public static let bounds: [Double] = [
        0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
    ]

    private var counts = [UInt64](repeating: 0, count: DurationHistogram.bounds.count + 1)
    /// The sum of all recorded durations.
    public private(set) var seconds = 0.0

    public init() {}

    public mutating func add(_ duration: Duration, count: Int = 1) {
        let value = duration / .seconds(1)
        counts[Self.bounds.firstIndex { value <= $0 } ?? Self.bounds.count] += UInt64(count)
        seconds += value * Double(count)
    }

    /// Converts per-bucket counts to cumulative Prometheus samples. The last count is the overflow (`+Inf`) bucket.
    public static func samples(
        labels: [MetricFamily.Label] = [], bounds: [Double], counts: [UInt64], seconds: Double
    ) -> [MetricFamily.Sample] {
        precondition(counts.count == bounds.count + 1, "\(counts.count) counts for \(bounds.count) bounds")
        var sum: UInt64 = 0
        var samples: [MetricFamily.Sample] = []
        for (index, count) in counts.enumerated() {
            sum += count
            let bound = index < bounds.count ? MetricsText.number(bounds[index]) : "+Inf"
            samples.append(
                .init(suffix: "_bucket", labels: labels + [.init(name: "le", value: bound)], value: Double(sum)))
        }
        samples.append(.init(suffix: "_sum", labels: labels, value: seconds))
        samples.append(.init(suffix: "_count", labels: labels, value: Double(sum)))
        return samples
    }

    public func samples(labels: [MetricFamily.Label] = []) -> [MetricFamily.Sample] {
        Self.samples(labels: labels, bounds: Self.bounds, counts: counts, seconds: seconds)
    }
}

/// Prometheus' text format, version 0.0.4.
public enum MetricsText {
    public static let contentType = "text/plain; version=0.0.4; charset=utf-8"

    public static func render(_ families: [MetricFamily]) -> String {
        var text = ""
        for family in families where !family.samples.isEmpty {
            text += "# HELP \(family.name) \(escaped(family.help, quotes: false))\n"
            text += "# TYPE \(family.name) \(family.kind.rawValue)\n"
            for sample in family.samples {
                text += family.name + sample.suffix
                if !sample.labels.isEmpty {
                    let labels = sample.labels.map { "\($0.name)=\"\(escaped($0.value, quotes: true))\"" }
                    text += "{" + labels.joined(separator: ",") + "}"
                }
                text += " \(number(sample.value))\n"
            }
        }
        return text
    }

    public static func number(_ value: Double) -> String {
        if value.isNaN { return "NaN" }
        if value.isInfinite { return value < 0 ? "-Inf" : "+Inf" }
        // Print integers exactly, without an exponent or a fraction.
        if let whole = Int64(exactly: value) { return String(whole) }
        return "\(value)"
    }

    public static func escaped(_ text: String, quotes: Bool) -> String {
        var escaped = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\\": escaped += "\\\\"
            case "\n": escaped += "\\n"
            case "\"" where quotes: escaped += "\\\""
            // Some Prometheus parsers also split lines at these characters.
            case "\r", "\u{0B}", "\u{0C}", "\u{85}", "\u{2028}", "\u{2029}": escaped += " "
            default: escaped.unicodeScalars.append(scalar)
            }
        }
        return escaped
    }
}
