import Foundation
import MariaDBClient
import Probes

/// The statement that runs a ``LeaseTimer`` on a node. (Decision 38)
///
/// The statements find each other by named locks, which need only memory. Each holds one lock to show that it runs, and
/// one for each older statement to end that. Any account can take a lock, so the names have a random part.
struct LeaseStatement: Sendable {
    let timer: LeaseTimer
    /// The random part of the names, which all statements of one ``SQLFenceKeeper`` share.
    let series: String
    let number: Int

    /// How many renewals can happen while a statement that makes the node writable is on its way.
    private static let successorsMax: Int = 16

    /// Selects a row while the statement runs.
    var search: SQL { "SELECT 1 FROM DUAL WHERE \(isRunning(number))" }

    /// An SQL expression that is true while this statement, or one of its successors, is yet to fence the node.
    var isInForce: SQL {
        "(\((number...number + Self.successorsMax).map(isRunning).joined(separator: " OR ")))"
    }

    private func isRunning(_ number: Int) -> SQL { "IS_USED_LOCK(\(Self.runningLock(id(number)))) IS NOT NULL" }
    private func id(_ number: Int) -> String { "\(series)-\(number)" }
    private static func runningLock(_ id: String) -> SQL { SQL(literal: "wolfscale running " + id) }
    private static func supersedingLock(_ id: String) -> SQL { SQL(literal: "wolfscale superseded " + id) }

    /// Unix time with microseconds has 17 characters, so it sorts as text.
    private var issueTime: String {
        let (seconds, attoseconds): (Int64, Int64) = timer.issuedAt.components
        return String(format: "%ld.%06ld", seconds, attoseconds / 1_000_000_000_000)
    }

    /// Runs the statement until it is superseded or killed. Blocks.
    ///
    /// - Parameter predecessor: Is superseded even if the process list misses it between two of its statements.
    func run(after predecessor: LeaseStatement?, _ session: SQLSession) throws(SQLError) {
        var older: Set<String> = Set(try ServerThread.own(session).compactMap { olderID(in: $0.statement) })
        if let predecessor { older.insert(id(predecessor.number)) }
        do throws(SQLError) { try session.query(text(superseding: older.sorted())) } catch {
            // The session would keep the locks of a statement that has ended early.
            _ = try? session.query("DO RELEASE_ALL_LOCKS()")
            throw error
        }
    }

    /// The id in the text of a lease statement that was issued before this one, also by an earlier run of the agent.
    private func olderID(in statement: String) -> String? {
        guard let match = statement.firstMatch(of: /wolfscale lease ([0-9.]{17}) ([0-9a-f]+-[0-9]+)/),
            String(match.1) < issueTime
        else { return nil }
        return String(match.2)
    }

    /// `SET GLOBAL read_only` waits for running writes and table locks. After a second, their connections are killed.
    ///
    /// The locks are requested in each round, because an older statement may still hold one. An earlier release
    /// finds this statement in the process list instead, by its label and its time.
    private func text(superseding older: [String]) -> SQL {
        let name: String = "wolfscale lease \(issueTime) \(id(number))"
        let milliseconds: Int = Int(timer.duration / .milliseconds(1))
        let left: SQL = "\(setting: issueTime) + \(milliseconds) / 1000 - UNIX_TIMESTAMP(SYSDATE(6))"
        let locks: [SQL] = (older.map(Self.supersedingLock) + [Self.runningLock(id(number))]).map {
            "GET_LOCK(\($0), 0)"
        }
        return """
            BEGIN NOT ATOMIC /* \(SQL(unchecked: name)) */
              DECLARE rejects TEXT;
              DECLARE superseded BOOL DEFAULT FALSE;
              \(FenceGuardStatements.declaration)
              DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
              REPEAT
                DO \(literal: name), \(locks.joined(separator: ", ")), SLEEP(GREATEST(0, LEAST(0.25, \(left))));
                SET superseded = IS_USED_LOCK(\(Self.supersedingLock(id(number)))) IS NOT NULL;
              UNTIL superseded IS TRUE OR \(left) <= 0 END REPEAT;
              DO RELEASE_ALL_LOCKS();
              IF \(timer.fences ? "TRUE" : "FALSE") AND superseded IS NOT TRUE THEN
                SET GLOBAL read_only = ON;
                IF NOT \(SQLSession.isReadOnly) THEN
                  SET rejects = @@GLOBAL.wsrep_reject_queries;
                  SET GLOBAL wsrep_reject_queries = ALL_KILL;
                  REPEAT
                    IF \(OrdinaryServerProbe.isOrdinary) THEN \(ClientSessions.kill) END IF;
                    SET GLOBAL read_only = ON;
                    DO SLEEP(0.05);
                  UNTIL \(SQLSession.isReadOnly) END REPEAT;
                  SET GLOBAL wsrep_reject_queries = rejects;
                END IF;
                SET GLOBAL event_scheduler = OFF;
                \(FenceGuardStatements.preparation)
                \(FenceGuardStatements.loop)
              END IF;
            END
            """
    }
}
