import NIOCore
import Statements

/// A statement that the client has prepared.
///
/// With cached metadata, a server leaves column definitions out of an answer when it has sent the same before. The
/// session's other server may differ. So the proxy tracks which definitions the client has, and which ones each server
/// believes it has.
struct PreparedStatement {
    /// The SQL text; nil if it is too long to keep. The statement then cannot be prepared on another connection.
    var text: ByteBuffer?
    var summary = StatementClassification.unknown
    let parameterCount: Int
    /// The column definitions that the client has.
    var columns: ColumnDefinitionsDigest?
    /// The parameters' types. The client sends them once, with its first execute.
    private(set) var types: ByteBuffer?
    /// Counts the changes of ``types``.
    private(set) var typesVersion = 0
    /// The ``BackendSessionState/number`` of the leader connection with the COM_STMT_SEND_LONG_DATA chunks; 0 if lost.
    var longDataAt: UInt64?

    mutating func note(types: ByteBuffer) {
        if self.types?.readableBytesView.elementsEqual(types.readableBytesView) == true { return }
        // Copied, because a slice would keep the whole command in memory.
        self.types = ByteBuffer(bytes: types.readableBytesView)
        typesVersion += 1
    }
}

/// What one database knows of a prepared statement.
struct BackendPreparedStatement {
    /// The statement id that this database assigned.
    let id: UInt32
    /// The ``PreparedStatement/typesVersion`` that the database has.
    var typesVersion = 0
    /// The column definitions that the database believes the client has; nil for none.
    var columns: ColumnDefinitionsDigest?
    /// The column definition packets, kept if the client has not received them.
    var definitions: ByteBuffer?

    /// Whether the client has, or can be given, the column definitions that this database's results use.
    func fits(_ statement: PreparedStatement) -> Bool {
        columns == nil || columns == statement.columns || definitions != nil
    }
}

/// A session's prepared statements, keyed by the statement ids that the client knows.
struct PreparedStatementsByID {
    static let ownIDs: ClosedRange<UInt32> = 0x4000_0000...0x7FFF_FFFF

    var byID: [UInt32: PreparedStatement] = [:]
    /// The id of the most recently prepared statement; 0 if there is none.
    var lastID: UInt32 = 0
    /// The total size of the stored SQL texts.
    var textBytes = 0
    private var lastOwnID = Self.ownIDs.lowerBound

    mutating func remove(_ id: UInt32) { textBytes -= byID.removeValue(forKey: id)?.text?.readableBytes ?? 0 }
    mutating func removeAll() { (byID, textBytes) = ([:], 0) }

    /// Chooses the client's statement id: the database's if it is free, so that packets need no rewriting; otherwise
    /// one from a range that no database reaches.
    mutating func freeID(like id: UInt32) -> UInt32 {
        if id < Self.ownIDs.lowerBound, byID[id] == nil { return id }
        repeat {
            let isLast = lastOwnID == Self.ownIDs.upperBound
            lastOwnID = isLast ? Self.ownIDs.lowerBound : lastOwnID + 1
        } while byID[lastOwnID] != nil
        return lastOwnID
    }
}
