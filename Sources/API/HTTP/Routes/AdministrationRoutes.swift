import APIModel
import Foundation
import Hummingbird
import NIOCore

/// The routes that call ``ClusterAdministration``: membership, switchover, backups, imports, the bridge and orphans.
struct AdministrationRoutes {
    let administration: any ClusterAdministration
    let intake: ChangeIntake
    let timeout: Duration

    func add(to router: RouterGroup<APIContext>) {
        router.post("/cluster/members") { request, _ in
            try await change(request, needsBody: true, as: MemberAddition.self) {
                addition throws(AdministrationError) in
                guard !addition.id.isEmpty, !addition.address.isEmpty else {
                    throw .invalid(reason: "The fields 'id' and 'address' must not be empty.")
                }
                return try await administration.addMember(addition)
            }
        }
        router.delete("/cluster/members/{id}") { request, context in
            let id = try context.parameters.require("id")
            return try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.removeMember(id: id)
            }
        }
        router.post("/cluster/members/{id}/role") { request, context in
            let id = try context.parameters.require("id")
            return try await change(request, needsBody: true, as: RoleChangeRequest.self) {
                wish throws(AdministrationError) in
                try await administration.changeRole(id: id, wish)
            }
        }
        router.post("/cluster/members/{id}/rebuild") { request, context in
            let id = try context.parameters.require("id")
            return try await change(request, as: RebuildRequest.self) { wish throws(AdministrationError) in
                guard wish.rateMB.map({ $0 > 0 && $0 < 1e6 }) ?? true else {
                    throw .invalid(reason: "The field 'rate_mb' must be a number above 0.")
                }
                return try await administration.rebuild(id: id, wish)
            }
        }
        router.post("/cluster/restart-database") { request, _ in
            try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.restartDatabase()
            }
        }
        router.post("/cluster/trust-database") { request, _ in
            try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.trustDatabase()
            }
        }
        router.post("/certificate/renew") { request, _ in
            try await change(request, as: CertificateRenewalRequest.self) { wish throws(AdministrationError) in
                try await administration.renewCertificate(wish)
            }
        }
        router.post("/backup") { request, _ in
            try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.backUp()
            }
        }
        router.post("/cluster/pause") { request, _ in
            try await change(request, needsBody: true, as: PauseRequest.self) { wish throws(AdministrationError) in
                guard (0...7 * 86_400).contains(wish.seconds) else {
                    throw .invalid(reason: "The field 'seconds' must be from 0 to 604800.")
                }
                return try await administration.pause(wish)
            }
        }
        router.post("/cluster/recover") { request, _ in
            try await change(request, as: RecoveryRequest.self) { wish throws(AdministrationError) in
                try await administration.recover(wish)
            }
        }
        router.post("/cluster/verify") { request, _ in
            try await change(request, as: VerificationRequest.self) { wish throws(AdministrationError) in
                try await administration.verify(wish)
            }
        }
        router.delete("/cluster/verify") { request, _ in
            try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.stopVerification()
            }
        }
        router.post("/cluster/import") { request, _ in
            try await change(request, needsBody: true, as: ImportRequest.self) { wish throws(AdministrationError) in
                try await administration.importData(wish)
            }
        }
        router.post("/cluster/restore-account") { request, _ in
            try await change(request, needsBody: true, as: RestoreAccountRequest.self) {
                wish throws(AdministrationError) in try await administration.makeRestoreAccount(wish)
            }
        }
        router.post("/cluster/switchover") { request, _ in
            try await change(request, as: SwitchoverRequest.self) { wish throws(AdministrationError) in
                try await administration.switchover(wish)
            }
        }
    }

    /// `GET /cluster/import` and `/bridge/reload`, which only read.
    func addStatus(to router: RouterGroup<APIContext>) {
        router.get("/bridge/reload") { request, _ in
            try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.siteReload()
            }
        }
        router.get("/cluster/import") { request, _ in
            try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.importData(ImportRequest(.status))
            }
        }
    }

    /// `/orphans`. The answers hold row data, so reading needs the admin role too.
    func addOrphans(to router: RouterGroup<APIContext>) {
        @Sendable func export(_ context: APIContext) throws -> String {
            let name = try context.parameters.require("name")
            return name.removingPercentEncoding ?? name
        }
        router.get("/orphans") { request, _ in
            try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.orphanExports()
            }
        }
        router.get("/orphans/{name}") { request, context in
            let name = try export(context)
            guard let first = Int(request.uri.queryParameters["from"] ?? "0"), first >= 0 else {
                throw Problem.badRequest("The parameter 'from' must be a whole number, 0 or more.")
            }
            return try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.orphans(in: name, from: first)
            }
        }
        router.post("/orphans/{name}/apply") { request, context in
            let name = try export(context)
            return try await change(request, as: OrphanRequest.self) { wish throws(AdministrationError) in
                try await administration.applyOrphans(in: name, wish)
            }
        }
        router.post("/orphans/{name}/discard") { request, context in
            let name = try export(context)
            return try await change(request, as: OrphanRequest.self) { wish throws(AdministrationError) in
                try await administration.discardOrphans(in: name, wish)
            }
        }
    }

    /// `POST /bridge/retry`, `POST /bridge/reload` and `GET /bridge/conflict`
    func addBridge(to router: RouterGroup<APIContext>) {
        router.get("/bridge/conflict") { request, _ in
            try await change(request, as: Nothing.self) { _ throws(AdministrationError) in
                try await administration.bridgeConflict()
            }
        }
        router.post("/bridge/reload") { request, _ in
            try await change(request, as: SiteReloadRequest.self) { wish throws(AdministrationError) in
                try await administration.reloadSite(wish)
            }
        }
        router.post("/bridge/retry") { request, _ in
            try await change(request, as: BridgeRetryRequest.self) { wish throws(AdministrationError) in
                try await administration.retryBridge(wish)
            }
        }
    }

    private struct Nothing: Decodable {}

    /// A body that may be missing counts as `{}`.
    private func change<Body: Decodable, Answer: Encodable>(
        _ request: Request, needsBody: Bool = false, as type: Body.Type,
        _ act: (Body) async throws(AdministrationError) -> Answer
    ) async throws -> Response {
        try await intake.receive(request, needsBody: needsBody) { body in
            let wish = try decode(type, body)
            do throws(AdministrationError) {
                return APIResponse.json(try await act(wish))
            } catch {
                guard case .notLeader(let target?) = error else { throw Problem(error) }
                return try await forward(request, body: body, to: target)
            }
        }
    }

    private func forward(
        _ request: Request, body: ByteBuffer, to target: ForwardTarget
    ) async throws(Problem) -> Response {
        do {
            return try await intake.forwarder.forward(request, body: body, to: target, timeout: timeout)
        } catch {
            guard error.kind == .unknownOutcome else { throw error }
            // The forwarder's message advises checking a row, which does not apply to administration.
            throw Problem(
                AdministrationError.timedOut(reason: "The request was sent to the leader, which did not answer."))
        }
    }

    private func decode<Body: Decodable>(_ type: Body.Type, _ body: ByteBuffer) throws(Problem) -> Body {
        let data = body.readableBytes == 0 ? Data("{}".utf8) : Data(body.readableBytesView)
        do {
            return try JSONDecoder().decode(type, from: data)
        } catch let error as DecodingError {
            throw .badRequest(AdministrationRoutes.text(error))
        } catch {
            throw .badRequest("The body is not JSON: \(error).")
        }
    }

    private static func text(_ error: DecodingError) -> String {
        switch error {
        case .keyNotFound(let key, _): "The field '\(key.stringValue)' is missing."
        case .typeMismatch(_, let context), .valueNotFound(_, let context), .dataCorrupted(let context):
            context.codingPath.isEmpty
                ? "The body is not as it must be: \(context.debugDescription)"
                : "The field '\(context.codingPath.map(\.stringValue).joined(separator: "."))': \(context.debugDescription)"
        @unknown default: "The body is not as it must be."
        }
    }
}

extension Problem {
    init(_ error: AdministrationError) {
        switch error {
        case .notLeader:
            self = .unavailable("No leader is known, or its API is switched off.", retryAfterSeconds: 2)
        case .invalid(let reason): self = .badRequest(reason)
        case .notFound(let reason): self = Problem(.notFound, status: 404, reason)
        case .refused(let reason): self = Problem(.refused, status: 409, reason)
        case .unavailable(let reason, let seconds): self = .unavailable(reason, retryAfterSeconds: seconds)
        case .timedOut(let reason):
            self = Problem(
                .unknownOutcome, status: 504, "\(reason) It may still come about: see GET /cluster and GET /events.")
        }
    }
}
