import API
import APIModel
import AccessControl
import Config
import Cryptography
import Foundation
import Galera
import NIOCore
import NIOHTTP1
import Platform

struct LocalAgentClient: Sendable {
    enum Method: String { case get = "GET", post = "POST", delete = "DELETE" }

    let base: String
    private let token: String?
    private let file: String
    private let hasLeftBridge: Bool
    private let caller: AgentHTTPClient
    /// The API's Unix socket, which needs no token. Nil if the environment overrides the API's address.
    private let socket: String?
    private static let answerBytesMax = 16 << 20
    /// The limit for a request that surveys both sites.
    static let surveyTimeout: Duration = .seconds(250)

    init(_ configuration: Configuration) throws(CLIError) {
        file = configuration.file ?? "the configuration"
        hasLeftBridge = configuration.hasLeftBridge
        guard let address = configuration.localAPI else {
            throw CLIError(
                """
                this command asks the agent by HTTP, which api.enabled = false in \(file) switches off; set it to \
                true, and restart the agent
                """)
        }
        base = (configuration.apiCertificate == nil ? "http://" : "https://") + "\(address)"
        do throws(CertificateError) {
            let trust = configuration.apiCertificate == nil ? nil : try APITrustStore(configuration.localAPITrust)
            caller = AgentHTTPClient(trust: trust, connectTimeout: .seconds(10))
        } catch {
            throw CLIError(
                "the agent's HTTPS can't be checked: \(error.description)".addingRemedy(
                    "Check api.tls_ca and api.tls_certificate, or run the command with sudo"))
        }
        socket =
            ProcessInfo.processInfo.environment["WOLFSCALE_API_BIND_ADDRESS"] == nil ? configuration.apiSocket : nil
        // A token that this user may not read is not an error: loopback may need none.
        token = try? configuration.apiToken()
    }

    /// Sends a request and returns the response body. An error status throws with the agent's reason.
    ///
    /// - Parameter timeout: The default allows for an agent that stalls for some seconds on a busy host.
    @discardableResult
    func send(
        _ method: Method, _ path: String, body: (any Encodable & Sendable)? = nil, timeout: Duration = .seconds(30)
    ) async throws(CLIError) -> Data {
        let bytes: ByteBuffer
        do {
            let json: Data = try body.map { try JSONEncoder().encode($0) } ?? Data()
            bytes = ByteBuffer(bytes: QuotedLineBreaks.restore(in: json))
        } catch {
            throw CLIError(
                "cannot encode the request: \(error). This is a bug in wolfscale; please report it with the command")
        }
        func ask(_ place: AgentHTTPClient.Endpoint, token: String?) async throws -> Data {
            let headers = [
                "accept": "application/json", "content-type": body == nil ? nil : "application/json",
                "authorization": token.map { "Bearer \($0)" },
            ]
            let answer = try await caller.call(
                AgentHTTPClient.Request(method.rawValue, path, headers: headers, body: bytes), at: place,
                timeout: timeout,
                bytesMax: Self.answerBytesMax)
            let data = Data(answer.body.readableBytesView)
            guard (200..<300).contains(answer.head.status.code) else { throw refusal(answer.head.status, data) }
            return data
        }
        do {
            do { if let socket { return try await ask(.socket(socket), token: nil) } } catch AgentHTTPClient.Failure
                .unreachable
            {
                // Fall back to TCP: other users may not open the socket, and earlier releases have none.
            }
            return try await ask(.url(base), token: token)
        } catch let failure as AgentHTTPClient.Failure { throw explain(failure) } catch {
            throw error as? CLIError ?? CLIError("\(error)")
        }
    }

    func call<Response: Decodable>(
        _ method: Method, _ path: String, body: (any Encodable & Sendable)? = nil, timeout: Duration = .seconds(30)
    ) async throws(CLIError) -> Response {
        try decode(Response.self, from: await send(method, path, body: body, timeout: timeout))
    }

    func status() async throws(CLIError) -> NodeStatus { try await call(.get, "/status") }
    func cluster() async throws(CLIError) -> ClusterStatus { try await call(.get, "/cluster") }

    static func path(ofMember id: String) -> String {
        "/cluster/members/" + (id.addingPercentEncoding(withAllowedCharacters: .urlPathAllowed) ?? id)
    }

    /// A line break in the response's texts becomes ``String/quotedLineBreak``, so that it cannot start a line of output.
    func decode<Answer: Decodable>(_ type: Answer.Type, from body: Data) throws(CLIError) -> Answer {
        do { return try JSONDecoder().decode(type, from: QuotedLineBreaks.mark(in: body)) } catch {
            throw CLIError(
                """
                \(base) answered in a way that this version does not understand: \(error). If you have upgraded \
                wolfscale, restart the agent so that both run the same release
                """)
        }
    }

    private func explain(_ error: AgentHTTPClient.Failure) -> CLIError {
        switch error {
        case .untrusted:
            CLIError(
                "the agent at \(base) shows a certificate that this command does not trust (\(error)); api.tls_ca names the "
                    + "authority that signed it")
        case .unreachable where hasLeftBridge:
            CLIError(
                "this host's agent was removed from its bridge. To use the host again, run `wolfscale bridge create` or "
                    + "`wolfscale bridge join`")
        case .unreachable:
            CLIError(
                "no agent answers at \(base): is it running? Look at `systemctl status wolfscale`. "
                    + "`systemctl start wolfscale` or `wolfscale start --config \(file)` starts it; "
                    + "api.bind_address says where it listens")
        case .timedOut:
            CLIError(
                """
                the agent at \(base) did not answer in time; the request may still take effect. Check \
                `wolfscale status` before you repeat it
                """, isOutcomeUnknown: true
            )
        case .lost:
            CLIError(
                "the agent at \(base) gave no answer (\(error)); the request may still take effect. See `wolfscale status`",
                isOutcomeUnknown: true
            )
        }
    }

    /// The parts of RFC 9457's problem details that people read.
    private struct ProblemDetails: Decodable {
        var title: String?
        var detail: String?
        /// The health routes' counterpart of `detail`.
        var reason: String?
    }

    private func refusal(_ status: HTTPResponseStatus, _ body: Data) -> CLIError {
        var reason = "\(status.code) \(status.reasonPhrase)"
        do {
            let problem = try JSONDecoder().decode(ProblemDetails.self, from: body)
            reason = problem.detail ?? problem.reason ?? problem.title ?? reason
        } catch {
            if body.count < 500, let text = String(data: body, encoding: .utf8), !text.isEmpty { reason += ": \(text)" }
        }
        if status == .unauthorized || status == .forbidden {
            reason += " Or run the command with sudo."
        }
        return CLIError(
            reason.indentingLaterLines, isOutcomeUnknown: status == .gatewayTimeout,
            isTemporary: status == .serviceUnavailable)
    }
}

extension Data {
    /// Prints an API response unchanged, for `--json`.
    func printAsIs() { print(String(decoding: self, as: UTF8.self)) }
}
