import Config
import Platform

/// Records on disk that a server's crash recovery may have been interrupted. All methods block.
///
/// Recovery rolls back the prepared transactions, and then truncates the binlog. If it stops in between, the next
/// recovery takes those transactions as committed. The markers are in the server's data directory, so that a copy
/// replaces them.
struct CrashRecoveryMarker: Sendable {
    let paths: MariaDBPaths

    private var starting: String { paths.data + "/wolfscale-starting" }
    private var interrupted: String { paths.data + "/wolfscale-recovery-interrupted" }
    private var ddlLogLink: String { paths.data + "/wolfscale-ddl-recovery" }

    var wasInterrupted: Bool { FileStatus(interrupted) != nil }

    /// A previous start that is not known to have ended safely counts as interrupted.
    func willStart() throws {
        if FileStatus(starting) != nil { try DurableFile.move(starting, to: interrupted) }
        try preserveDDLLog()
        try DurableFile.write("", to: starting)
    }

    func didStart() throws {
        try DurableFile.remove(starting)
        try DurableFile.remove(ddlLogLink)
    }

    /// A failed start is safe if its error log shows that nothing was rolled back, or that the binlog was truncated.
    func didFail(logging messages: String) throws {
        let isComplete = ["Successfully truncated", "in doubt are left intact"].contains(where: messages.contains)
        if isComplete || !messages.contains("Starting table crash recovery") { try DurableFile.remove(starting) }
    }

    func clear() throws { try DurableFile.remove(interrupted) }

    /// A server that fails to start deletes its DDL log unused, and would never undo or log the statements that the
    /// crash interrupted. (I13) A hard link, unlike a copy, shows which entries the failed start marked as done.
    private func preserveDDLLog() throws {
        let ddlLog = paths.data + "/ddl_recovery.log"
        if FileStatus(ddlLog) != nil {
            try DurableFile.makeHardLink(at: ddlLogLink, to: ddlLog)
        } else if FileStatus(ddlLogLink) != nil {
            try DurableFile.makeHardLink(at: ddlLog, to: ddlLogLink)
        }
    }
}
