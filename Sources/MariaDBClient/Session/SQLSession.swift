import CMariaDB
import Foundation
import Glibc
import Synchronization

/// A connection to a MariaDB server through libmariadb. Every call blocks its thread, so never use it from a Swift
/// task: use ``SQLRunner`` or ``SQLPool``, which have their own threads.
///
/// Unchecked: a session has one owner at a time and changes owner only between calls (the pool does so under a lock).
/// Only ``interrupt()`` may be called from any thread.
public final class SQLSession: @unchecked Sendable {
    public let configuration: SQLConfiguration
    /// libmariadb's connection handle; nil once the session is closed.
    private(set) var handle: UnsafeMutablePointer<MYSQL>?
    private let socket: SQLSocketInterrupter
    public let openedAt = ContinuousClock.now
    /// Set by an error after which the connection cannot be used.
    public internal(set) var isLost = false

    /// Connects, logs in and runs the initial statements.
    public init(_ configuration: SQLConfiguration) throws(SQLError) {
        try LibmariadbInitializer.prepareThread()
        self.configuration = configuration
        let handle = try SQLSession.connectWhenThereIsRoom(configuration)
        self.handle = handle
        socket = SQLSocketInterrupter(duplicating: Int32(mysql_get_socket(handle)))
        // With skip-character-set-client-handshake, a server ignores the character set of the login.
        let names: SQL = configuration.characterSet == nil ? "NAMES utf8mb4, " : ""
        let defaults: SQL = "SET \(names)SESSION completion_type = 'NO_CHAIN', autocommit = 1"
        for statement in [defaults] + configuration.initStatements {
            do {
                _ = try query(statement)
            } catch {
                var failure = error
                failure.kind = .connect
                failure.message = "\(statement): \(error.message)"
                throw failure
            }
        }
    }

    deinit { close() }

    private static func connectWhenThereIsRoom(_ configuration: SQLConfiguration) throws(SQLError)
        -> UnsafeMutablePointer<MYSQL>
    {
        guard let handler = configuration.fullServerHandler else { return try connect(configuration) }
        for _ in 0..<FullServerHandler.retriesMax {
            do { return try connect(configuration) } catch {
                guard error.errno == FullServerHandler.errno else { throw error }
                handler.makeRoom()
                Thread.sleep(forTimeInterval: FullServerHandler.retryPause / .seconds(1))
            }
        }
        return try connect(configuration)
    }

    /// The connection ID, as in SHOW PROCESSLIST; 0 once the session is closed.
    public var threadID: UInt { handle.map { mysql_thread_id($0) } ?? 0 }

    /// The version string from the server's handshake.
    public var serverVersion: String { handle.map { String(cString: mysql_get_server_info($0)) } ?? "" }

    /// Whether the next statement can be tried: open, never lost, and the server has not hung up. Costs one system call.
    public var isUsable: Bool { handle != nil && !isLost && socket.isAlive }

    public var isInTransaction: Bool {
        handle.map { $0.pointee.server_status & UInt32(SERVER_STATUS_IN_TRANS) != 0 } ?? false
    }

    public func ping() throws(SQLError) {
        let handle = try openHandle()
        let began = ContinuousClock.now
        guard mysql_ping(handle) == 0 else { throw failure(of: handle, since: began) }
    }

    /// Shuts the socket down, from any thread. A blocked call returns at once with ``SQLError/Kind/lost``. The
    /// statement is not killed, because a KILL would release a commit that waits for the quorum.
    public func interrupt() { socket.shutDown() }

    /// Disconnects the session and marks it as lost, so that no pool reuses it.
    public func discard() {
        isLost = true
        interrupt()
    }

    /// Sends COM_QUIT and closes the connection. Idempotent.
    public func close() {
        guard let open = handle else { return }
        handle = nil
        mysql_close(open)
        socket.close()
    }

    /// The tracked system variables in the last OK packet. libmariadb returns names and values alternately.
    func trackedVariables(of handle: UnsafeMutablePointer<MYSQL>) -> [String: String] {
        guard handle.pointee.server_status & UInt32(SERVER_SESSION_STATE_CHANGED) != 0 else { return [:] }
        var variables: [String: String] = [:]
        var name: String?
        var text: UnsafePointer<CChar>?
        var length = 0
        var missing = mysql_session_track_get_first(handle, SESSION_TRACK_SYSTEM_VARIABLES, &text, &length)
        while missing == 0, let start = text {
            let word = String(decoding: UnsafeRawBufferPointer(start: start, count: length), as: UTF8.self)
            if let known = name {
                variables[known] = word
                name = nil
            } else {
                name = word
            }
            missing = mysql_session_track_get_next(handle, SESSION_TRACK_SYSTEM_VARIABLES, &text, &length)
        }
        return variables
    }

    func openHandle() throws(SQLError) -> UnsafeMutablePointer<MYSQL> {
        guard let handle else { throw SQLError(kind: .client, message: "the SQL session is closed") }
        return handle
    }

    /// The error that libmariadb holds for the last call, which began at `began`.
    func failure(of handle: UnsafeMutablePointer<MYSQL>, since began: ContinuousClock.Instant) -> SQLError {
        failure(
            errno: mysql_errno(handle), sqlState: String(cString: mysql_sqlstate(handle)),
            message: String(cString: mysql_error(handle)), since: began)
    }

    func failure(errno: UInt32, sqlState: String, message: String, since began: ContinuousClock.Instant) -> SQLError {
        let error = SQLError(
            kind: SQLSession.kind(of: errno, after: .now - began, readTimeout: configuration.readTimeout), errno: errno,
            sqlState: sqlState, message: message)
        if error.isOutcomeUnknown { isLost = true }
        return error
    }

    /// Classifies an error number. Both libmariadb and the server have errors that mean a lost connection.
    private static func kind(of errno: UInt32, after elapsed: Duration, readTimeout: Duration?) -> SQLError.Kind {
        switch Int32(errno) {
        case CR_SERVER_GONE_ERROR, CR_SERVER_LOST, CR_SERVER_LOST_EXTENDED:
            if let readTimeout, elapsed >= readTimeout { return .timeout }
            return .lost
        case 1053, 1152, 1927: return .lost  // shutting down, aborted, killed
        case 2000...2999, 5000...5999: return .client
        default: return .server
        }
    }
}

/// libmariadb's global state: `mysql_library_init` once a process, `mysql_thread_init` in each thread that calls it.
enum LibmariadbInitializer {
    private static let ready: Int32 = mysql_server_init(0, nil, nil)

    static func prepareThread() throws(SQLError) {
        guard ready == 0, mysql_thread_init() == 0 else {
            throw SQLError(kind: .client, message: "libmariadb could not be initialised")
        }
    }
}

/// A second descriptor of a session's socket. libmariadb closes its own whenever it likes; through this one any thread may
/// cut the connection without hitting a descriptor that has been reused.
final class SQLSocketInterrupter: Sendable {
    /// The duplicated file descriptor; -1 once closed.
    private let descriptor: Mutex<Int32>

    init(duplicating original: Int32) { descriptor = Mutex(dup(original)) }

    deinit { close() }

    /// Makes every read and write on the connection fail at once. The server is not told to stop what it is doing.
    func shutDown() {
        descriptor.withLock { descriptor in
            if descriptor >= 0 { _ = shutdown(descriptor, Int32(SHUT_RDWR)) }
        }
    }

    /// Whether an idle connection is alive. The server sends nothing unsolicited, so readable data is a disconnect.
    var isAlive: Bool {
        descriptor.withLock { descriptor in
            guard descriptor >= 0 else { return false }
            var byte: UInt8 = 0
            let count = recv(descriptor, &byte, 1, Int32(MSG_PEEK) | Int32(MSG_DONTWAIT))
            return count < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR)
        }
    }

    func close() {
        descriptor.withLock { descriptor in
            if descriptor >= 0 { _ = Glibc.close(descriptor) }
            descriptor = -1
        }
    }
}

extension SQLSession {
    static func connect(_ configuration: SQLConfiguration) throws(SQLError) -> UnsafeMutablePointer<MYSQL> {
        guard let handle = mysql_init(nil) else {
            throw SQLError(kind: .client, message: "libmariadb has no memory for a connection")
        }
        setOptions(of: handle, configuration)
        let connected: UnsafeMutablePointer<MYSQL>?
        // CLIENT_MULTI_STATEMENTS stays off, so that composed SQL can never smuggle in a second statement.
        let flags = UInt(CLIENT_MULTI_RESULTS)
        switch configuration.address {
        case .unix(let path):
            connected = mysql_real_connect(
                handle, "localhost", configuration.user, configuration.password, configuration.database, 0, path, flags)
        case .tcp(let host, let port):
            connected = mysql_real_connect(
                handle, host, configuration.user, configuration.password, configuration.database,
                UInt32(clamping: port), nil, flags)
        }
        guard connected != nil else {
            let error = SQLError(
                kind: .connect, errno: mysql_errno(handle), sqlState: String(cString: mysql_sqlstate(handle)),
                message: "\(configuration.user)@\(configuration.address): " + String(cString: mysql_error(handle)))
            mysql_close(handle)
            throw error
        }
        // Unless it verifies the certificate, libmariadb falls back to plain text when the server offers no TLS.
        guard configuration.tls == nil || mysql_get_ssl_cipher(handle) != nil else {
            mysql_close(handle)
            throw SQLError(
                kind: .connect, errno: UInt32(CR_SSL_CONNECTION_ERROR),
                message: "\(configuration.user)@\(configuration.address): TLS is required, but the server offers none; "
                    + "give it the options ssl_cert and ssl_key")
        }
        return handle
    }

    /// Where the tarball keeps the client library's authentication plugins; nil for the system's library.
    private static let pluginFolder: String? = ProcessInfo.processInfo.environment["WOLFSCALE_CLIENT_PLUGINS"]

    private static func setOptions(of handle: UnsafeMutablePointer<MYSQL>, _ configuration: SQLConfiguration) {
        func set(_ option: mysql_option, _ value: UInt32) {
            withUnsafePointer(to: value) { _ = mysql_options(handle, option, $0) }
        }
        set(MYSQL_OPT_CONNECT_TIMEOUT, configuration.connectTimeout.secondsForClientLibrary)
        if let timeout = configuration.readTimeout { set(MYSQL_OPT_READ_TIMEOUT, timeout.secondsForClientLibrary) }
        set(MYSQL_OPT_LOCAL_INFILE, 0)
        if let pluginFolder { _ = mysql_options(handle, MYSQL_PLUGIN_DIR, pluginFolder) }
        if let bytes = configuration.packetBytesMax {
            withUnsafePointer(to: UInt(bytes)) { _ = mysql_options(handle, MYSQL_OPT_MAX_ALLOWED_PACKET, $0) }
        }
        _ = mysql_options(handle, MYSQL_SET_CHARSET_NAME, configuration.characterSet ?? "utf8mb4")
        switch configuration.address {
        case .unix: set(MYSQL_OPT_PROTOCOL, UInt32(MYSQL_PROTOCOL_SOCKET.rawValue))
        case .tcp: set(MYSQL_OPT_PROTOCOL, UInt32(MYSQL_PROTOCOL_TCP.rawValue))
        }
        if let tls = configuration.tls {
            setFlag(handle, MYSQL_OPT_SSL_ENFORCE, true)
            setFlag(handle, MYSQL_OPT_SSL_VERIFY_SERVER_CERT, tls.verifiesServer)
            if let authorities = tls.authorities { _ = mysql_options(handle, MYSQL_OPT_SSL_CA, authorities) }
        }
    }

    /// Sets an option that libmariadb reads as one `my_bool` byte.
    private static func setFlag(_ handle: UnsafeMutablePointer<MYSQL>, _ option: mysql_option, _ value: Bool) {
        withUnsafePointer(to: UInt8(value ? 1 : 0)) { _ = mysql_options(handle, option, $0) }
    }
}
