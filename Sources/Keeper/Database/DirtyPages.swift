import Foundation
import MariaDBClient
import Probes

/// Changed pages that are in the server's memory only.
enum DirtyPages {
    private static let fewEnough = 10

    /// Has them written before a copy: `mariadb-backup` waits long for each table whose first page is not on disk yet. Clients go on.
    static func write(_ login: SQLConfiguration, within limit: Duration) async throws {
        // Not the driver's session, for which a switchover may wait.
        let runner = SQLRunner(login, deadline: limit + .seconds(5), name: "dirty-pages")
        defer { runner.close(interrupting: false) }
        try await runner.run { session throws(SQLError) in
            let usual = try session.query("SELECT @@GLOBAL.innodb_max_dirty_pages_pct").scalar ?? "90"
            try session.query("SET GLOBAL innodb_max_dirty_pages_pct = 0")
            let result: Result<Void, SQLError>
            do throws(SQLError) { result = .success(try wait(session, until: .now + limit)) } catch {
                result = .failure(error)
            }
            try session.query("SET GLOBAL innodb_max_dirty_pages_pct = \(usual)")
            try result.get()
        }
    }

    /// Under load, there are always new ones. The server writes the oldest first, so it is enough that it writes as many as there were.
    private static func wait(_ session: SQLSession, until end: ContinuousClock.Instant) throws(SQLError) {
        var pages = try count(session)
        let goal = pages.written + pages.dirty
        while pages.dirty >= fewEnough, pages.written < goal, ContinuousClock.now < end {
            usleep(50_000)
            pages = try count(session)
        }
    }

    private static func count(_ session: SQLSession) throws(SQLError) -> (dirty: Int, written: Int) {
        let prefix = "Innodb_buffer_pool_pages_"
        let pages = try DatabaseProbe.status(session, like: prefix + "%").compactMapValues { Int($0) }
        return (pages[prefix + "dirty"] ?? 0, pages[prefix + "flushed"] ?? 0)
    }
}
