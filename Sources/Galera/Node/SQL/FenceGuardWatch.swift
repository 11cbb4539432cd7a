/// Tells from the process list when a node's guards have restored its fence. Guards that start at the same moment miss
/// each other and all keep running, so any of them may be the one that does it.
struct FenceGuardWatch {
    /// The last digit that each guard has shown, by its connection id.
    private var digits: [String?: String?] = [:]

    /// Whether a guard has restored the fence since the last call.
    ///
    /// - Parameter rows: The result of ``FenceGuardStatements/status(_:)``.
    mutating func noteRestores(in rows: [[String?]]) -> Bool {
        var hasRestored: Bool = false
        for row in rows {
            let (id, digit): (String?, String?) = (row[0], row[1])
            if digits.updateValue(digit, forKey: id) != digit, digit != "0" { hasRestored = true }
        }
        return hasRestored
    }
}
