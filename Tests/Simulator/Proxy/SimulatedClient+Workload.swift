import MariaDBWire
import NIOCore

/// Chooses a simulated client's commands at random.
extension SimulatedClient {
    private var key: Int { firstKey + world.below(6) }

    func ask() {
        if reference.isNextReadOnly {
            return send(Request(command: MySQLCommandCode.query, sql: "BEGIN"), ByteBuffer(string: "BEGIN"))
        }
        switch world.below(40) {
        case 0: send(Request(command: MySQLCommandCode.ping, sql: ""), ByteBuffer())
        case 1 where world.below(4) == 0:
            send(Request(command: MySQLCommandCode.resetConnection, sql: ""), ByteBuffer())
        case 2: send(Request(command: MySQLCommandCode.initDatabase, sql: "USE b"), ByteBuffer(string: "b"))
        case 3, 4, 5:
            if prepared.count < 3 { return prepare() }
            execute()
        case 6, 7, 8: if prepared.isEmpty { prepare() } else { execute() }
        case 9..<12 where reference.transaction == nil:
            guard let write = world.lastConfirmed else { return think() }
            let sql = "SELECT v FROM kv WHERE k=\(write.key)"
            send(Request(command: MySQLCommandCode.query, sql: sql, mustSee: write), ByteBuffer(string: sql))
        default:
            let sql = statement()
            send(Request(command: MySQLCommandCode.query, sql: sql), ByteBuffer(string: sql))
        }
    }

    private func newValue() -> Int {
        world.cluster.lastNumber += 1
        return world.cluster.lastNumber
    }

    private func statement() -> String {
        if reference.transaction != nil, world.below(4) == 0 { return world.below(3) == 0 ? "ROLLBACK" : "COMMIT" }
        switch world.below(47) {
        case 0..<14: return "SELECT v FROM kv WHERE k=\(key)"
        case 14..<22: return "REPLACE INTO kv VALUES (\(key), \(newValue()))"
        case 22: return "INSERT INTO seq VALUES (NULL)"
        case 23: return "SELECT LAST_INSERT_ID()"
        case 24: return world.below(3) == 0 ? "SET @x=\(world.below(100))" : "SELECT @@wait_timeout"
        case 25: return world.below(3) == 0 ? "SELECT @x" : "SELECT @@lock_wait_timeout"
        case 26: return "SET SESSION wait_timeout=\(100 + world.below(100))"
        case 27: return "SET sql_mode='\(world.below(2) == 0 ? "ANSI" : "TRADITIONAL")'"
        case 28: return "SELECT @@sql_mode"
        case 29: return world.below(4) == 0 ? "SET @@lock_wait_timeout=\(world.below(50))" : "SELECT DATABASE()"
        case 30: return "USE \(world.below(2) == 0 ? "a" : "b")"
        case 31:
            guard world.below(5) == 0 else { return "SELECT DATABASE()" }
            return "CREATE TEMPORARY TABLE tmp\(world.below(2)) (a INT)"
        case 32: return "SELECT COUNT(*) FROM tmp\(world.below(2))"
        case 33: return "DROP TEMPORARY TABLE tmp\(world.below(2))"
        case 34: return "SELECT v FROM counted WHERE k=\(key)"
        case 39, 40: return "SELECT \"\(world.below(2) == 0 ? "mode" : "wait")\" FROM kv WHERE k=1"
        case 41: return "SET STATEMENT lock_wait_timeout=\(world.below(50)) FOR SELECT v FROM kv WHERE k=\(key)"
        case 42:
            return
                "SET STATEMENT lock_wait_timeout=\(world.below(50)) FOR REPLACE INTO kv VALUES (\(key), \(newValue()))"
        case 43 where world.below(3) == 0:
            return "SET session_track_system_variables='autocommit',sql_mode='ORDINARY\(world.below(5))'"
        case 44 where world.below(6) == 0 && !reference.isInReadOnlyTransaction: return "CALL make tmp\(world.below(2))"
        case 46: return "SET tx_isolation='\(world.below(3) == 0 ? "REPEATABLE-READ" : "READ-COMMITTED")'"
        case 45 where !reference.isInReadOnlyTransaction:
            return "CALL \(world.below(3) == 0 ? "change" : "fail") \(world.below(50))"
        case 35: return "NONSENSE"
        case 36:
            return world.below(3) == 0 && !reference.isInReadOnlyTransaction ? "SET autocommit=0" : "SET autocommit=1"
        case 37: return "START TRANSACTION READ ONLY"
        case 38 where reference.isAutocommit && reference.transaction == nil: return "SET TRANSACTION READ ONLY"
        default: return "BEGIN"
        }
    }

    private func prepare() {
        let text = world.below(2) == 0 ? "SELECT v FROM kv WHERE k=?" : "REPLACE INTO kv VALUES (?, ?)"
        send(Request(command: MySQLCommandCode.prepare, sql: text), ByteBuffer(string: text))
    }

    private func execute() {
        let index = world.below(prepared.count)
        var body = ByteBuffer()
        body.writeInteger(prepared[index].id, endianness: .little)
        if world.below(10) == 0 {
            prepared.remove(at: index)
            var payload = ByteBuffer(bytes: [MySQLCommandCode.closeStatement])
            payload.writeImmutableBuffer(body)
            send(payload)
            return think()
        }
        let isRead = prepared[index].text.hasPrefix("SELECT")
        let values = isRead ? [key] : [key, newValue()]
        body.writeBytes([0, 1, 0, 0, 0, 0])
        body.writeInteger(UInt8(prepared[index].hasSentTypes ? 0 : 1))
        if !prepared[index].hasSentTypes { for _ in values { body.writeBytes([8, 0]) } }
        for value in values { body.writeInteger(Int64(value), endianness: .little) }
        prepared[index].hasSentTypes = true
        let sql =
            isRead ? "SELECT v FROM kv WHERE k=\(values[0])" : "REPLACE INTO kv VALUES (\(values[0]), \(values[1]))"
        send(Request(command: MySQLCommandCode.execute, sql: sql, isBinary: true), body)
    }
}
