import APIModel
import Logging

/// Logs each kind of problem once when it has lasted for two checks, and again when it ends.
struct ProblemLog {
    private let logger: Logger
    private var previous: Set<ProblemCode> = []
    private var logged: Set<ProblemCode> = []

    /// The time between two checks. The passing problems of a start or a failover are shorter.
    static let interval: Duration = .seconds(10)

    init(_ logger: Logger) { self.logger = logger }

    mutating func check(_ problems: [Problem]) {
        let current: Set<ProblemCode> = Set(problems.map(\.code))
        for problem in problems where previous.contains(problem.code) && !logged.contains(problem.code) {
            logger.warning("\(problem.sentence)", metadata: ["code": "\(problem.code.rawValue)"])
        }
        for code in logged.subtracting(current) {
            logger.notice("a problem has ended", metadata: ["code": "\(code.rawValue)"])
        }
        (logged, previous) = (previous.intersection(current), current)
    }
}
