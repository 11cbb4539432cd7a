import ClusterCore
import Testing

@Suite struct IntegrityDoubtResolutionTests {
    private func resolve(_ doubts: DataIntegrityRisk?..., offline: Set<UInt16> = []) -> DatabaseTrustDecision {
        DatabaseTrustDecision(
            zip(UInt16(1)..., doubts).map {
                .init(number: NodeNumber($0), doubt: $1, applied: LSN(UInt64($0)), isOnline: !offline.contains($0))
            })
    }

    @Test func aDatabaseThatMayBeGoodIsWaitedFor() {
        #expect(resolve(.unconfirmedWrites, nil, .missingWrites) == .awaitCopy)
    }

    @Test func oneWithEveryConfirmedWriteIsTrustedWhenAllMembersAnswer() {
        #expect(resolve(.missingWrites, .unconfirmedWrites, .unconfirmedWrites) == .trust(NodeNumber(2)))
        #expect(resolve(.missingWrites, .unconfirmedWrites, nil, offline: [3]) == .ask(NodeNumber(2)))
    }

    @Test func anAdministratorDecidesWhenConfirmedWritesMayBeLost() {
        #expect(resolve(.missingWrites, .missingWrites, .unusable) == .ask(NodeNumber(2)))
        #expect(resolve(.unusable, .unusable) == .restoreBackup)
    }

    @Test func theOnlyDatabaseIsTrustedIfItCanContinue() {
        #expect(resolve(.missingWrites) == .trust(NodeNumber(1)))
        #expect(resolve(.unusable) == .restoreBackup)
    }
}

@Suite struct StallDetectorTests {
    @Test func onlyOneOperationThatWaitsWithoutAnyProgressCounts() {
        var detector = OperationStallDetector()
        let checks: [(UInt64?, Bool)] = [
            (nil, false), (nil, false), (1, false), (1, false), (1, false), (1, true), (1, false), (2, false),
        ]
        let counts = checks.map { operation, hasProgressed in
            detector.check(inFlight: operation, hasProgressed: hasProgressed)
            return detector.idleChecks
        }
        #expect(counts == [0, 0, 0, 1, 2, 0, 1, 0])
    }
}
