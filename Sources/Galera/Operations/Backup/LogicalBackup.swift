import ClusterCore
import DataTransfer
import MariaDBClient

/// Loads a logical backup of a Galera site, which is the stream of ``SiteCopyFrame``s that also reloads a site.
package enum LogicalBackup {
    /// The part of a backup that is loaded.
    package struct Subset {
        /// Whether to create a table, a program or an account. Databases are always created.
        let keepsObject: (NonTableSchemaObject) -> Bool
        let keepsRows: (TableName) -> Bool

        package init(keepsObject: @escaping (NonTableSchemaObject) -> Bool, keepsRows: @escaping (TableName) -> Bool) {
            (self.keepsObject, self.keepsRows) = (keepsObject, keepsRows)
        }

        fileprivate func filter(_ frame: SiteCopyFrame) -> SiteCopyFrame? {
            switch frame {
            case .objects(let objects): .objects(objects.filter { $0.kind == "database" || keepsObject($0) })
            case .rows(let statement), .localRows(let statement):
                RowStatement.table(of: statement).map(keepsRows) == false ? nil : frame
            case .beginning, .end, .failed: frame
            }
        }
    }

    /// The statements that create a backup's tables and sequences. They precede its rows, which are not read.
    package static func creations(in source: any BlockingByteReader) throws -> [NonTableSchemaObject] {
        while let (frame, _) = try SiteCopyFrame.read(from: source) {
            switch frame {
            case .beginning: continue
            case .objects(let objects): if objects.first?.kind == "table" { return objects }
            case .rows, .localRows, .end, .failed: return []
            }
        }
        return []
    }

    /// Loads a backup into an empty server.
    ///
    /// - Parameter progress: Called with the size of the rows that were read so far.
    /// - Returns: Messages about objects that could not be read or created.
    package static func load(
        _ subset: Subset?, from source: any BlockingByteReader, settings: SiteServerSettings,
        into server: SQLConfiguration, progress: (UInt64) -> Void
    ) throws -> [String] {
        if let account = settings.agentAccount { try createLocked(account, at: server) }
        let writer = try SiteCopyWriter(to: server, of: [server], serviceAccounts: nil)
        defer { writer.close() }
        var skippedBytes: UInt64 = 0
        while !writer.progress.isComplete {
            guard let (frame, _) = try SiteCopyFrame.read(from: source) else {
                throw DataTransferError(
                    """
                    the backup is incomplete: its data ends early. Use another backup from `wolfscale backup list`, \
                    or make a new one with `wolfscale backup now`
                    """)
            }
            if let kept = subset == nil ? frame : subset?.filter(frame) {
                try writer.write(kept)
            } else if case .rows(let statement) = frame {
                skippedBytes += UInt64(statement.count)
            }
            progress(writer.progress.writtenBytes + skippedBytes)
        }
        return writer.progress.leftOut
    }

    /// A copy leaves out the agent's account, but definers and statements in the log may name it.
    private static func createLocked(_ name: SQL, at server: SQLConfiguration) throws(SQLError) {
        let session = try SQLSession(server)
        defer { session.close() }
        try session.query("CREATE USER IF NOT EXISTS \(name) ACCOUNT LOCK")
        try session.query("GRANT ALL PRIVILEGES ON *.* TO \(name) WITH GRANT OPTION")
    }
}
