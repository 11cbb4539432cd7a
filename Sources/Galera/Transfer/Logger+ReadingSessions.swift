import Logging

extension Logger {
    /// Explains why a comparison, or a drill's snapshot, is slower than `galera.compare_sessions` would allow.
    func noteSessions(_ count: Int, of wanted: Int) {
        guard count < wanted else { return }
        notice(
            """
            this site is read in \(count) of \(wanted) sessions, because its node is short of connections, or commits \
            too often for more sessions to share a snapshot
            """)
    }
}
