import Platform

extension Rebuild {
    var asking: Task<Void, Never>? { nil }

    func replaceDatabase(_ server: any DatabaseServer, stop: @NodeLoop () async throws -> Void) async throws {
        try await replaceDatabase(stop: stop)
    }
}
