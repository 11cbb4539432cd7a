/// Everything that is wrong with a configuration, so that it can be fixed in one go.
package struct ConfigurationError: Error, Equatable, CustomStringConvertible {
    package struct Problem: Equatable, Sendable, CustomStringConvertible {
        /// The file or environment variable that has the problem, if known.
        var source: String?
        /// The line number in the file, starting at 1.
        var line: Int?
        var message: String

        package var description: String {
            let place = [source, line.map(String.init)].compactMap { $0 }.joined(separator: ":")
            return place.isEmpty ? message : "\(place): \(message)"
        }
    }

    package var problems: [Problem]

    init(_ problems: [Problem]) { self.problems = problems }
    init(_ message: String) { self.problems = [Problem(source: nil, line: nil, message: message)] }

    package var description: String { problems.map(\.description).joined(separator: "\n") }
}
