import Testing

@testable import Galera

/// The decision after a crash of a whole primary site. `PowerCutTests` shows how its facts are found.
@Suite struct CrashRecoveryFactsTests {
    struct Case: Sendable, CustomTestStringConvertible {
        let testDescription: String
        /// A fenced site that has lost nothing, unless the case changes that. Its checks have their answers already.
        var facts: CrashRecoveryFacts = CrashRecoveryFacts(
            hasNewWrites: false, hasWritableNode: false, lacksOwnTransactions: false,
            lacksReplicatedTransactions: false, needsRowCheck: true, ist: .notFound, rowCheck: .confirmed,
            lacksLastWrite: false, isReplaySafe: true)
        let steps: [CrashRecoveryStep]

        init(_ name: String, _ steps: [CrashRecoveryStep], _ changes: [Change]) {
            testDescription = name
            self.steps = steps
            for change in changes { change(&facts) }
        }
    }

    typealias Change = @Sendable (inout CrashRecoveryFacts) -> Void

    private static let written: Change = { $0.hasNewWrites = true }
    private static let noRowCheck: Change = { $0.needsRowCheck = false }
    private static let lostOwn: Change = { $0.lacksOwnTransactions = true }
    private static let lostReplicated: Change = { $0.lacksReplicatedTransactions = true }
    private static let unsafeReplay: Change = { $0.isReplaySafe = false }
    private static let unproven: Change = { $0.unprovenReason = "DDL" }

    private static let fence: CrashRecoveryStep = .prepareRepair(distrustsRecentWrites: false, fences: true)
    private static let distrust: CrashRecoveryStep = .prepareRepair(distrustsRecentWrites: true, fences: false)
    private static let distrustAndFence: CrashRecoveryStep = .prepareRepair(distrustsRecentWrites: true, fences: true)
    private static let nodeMissing: String = CrashRecoveryFacts.bootstrappedNodeMissing
    private static let unconfirmed: String = CrashRecoveryFacts.rowsUnconfirmed

    private static func renumber(_ reason: String?) -> CrashRecoveryStep { .repair(.renumber(unprovenReason: reason)) }
    private static func replay(_ reason: String?) -> CrashRecoveryStep { .repair(.replay(unprovenReason: reason)) }

    private static let cases: [Case] = [
        Case("nothing lost, still fenced", [.checkRows, fence, renumber(nil)], []),
        Case("nothing lost, a node is writable", [.checkRows, .resumeCapture], [{ $0.hasWritableNode = true }]),
        Case("nothing lost, in use", [.searchForIST, .resumeCapture], [written, noRowCheck]),
        Case(
            "an unproven site in use stays writable", [.searchForIST, distrust, renumber("DDL")],
            [written, noRowCheck, unproven]),
        Case("own transactions lost", [.checkRows, fence, .checkReplay, replay(nil)], [lostOwn]),
        Case(
            "replicated transactions lost", [.checkRows, .checkLastWrite, fence, .checkReplay, replay(nil)],
            [lostReplicated]),
        Case(
            "replicated transactions lost, and own writes after them",
            [.checkRows, .checkLastWrite, .refuse(isLossUnbounded: true)],
            [lostReplicated, { $0.lacksLastWrite = true }]),
        Case(
            "new writes that a replay leaves alone",
            [.searchForIST, fence, .checkReplay, replay(CrashRecoveryFacts.writtenBeforeRecovery)],
            [written, noRowCheck, lostOwn]),
        Case(
            "new writes that a replay would overwrite",
            [.searchForIST, fence, .checkReplay, .requireAllMembers, .repair(.export)],
            [written, noRowCheck, lostOwn, unsafeReplay]),
        Case(
            "replicated transactions cannot be exported",
            [
                .checkRows, .checkLastWrite, fence, .checkReplay, .searchForIST, .requireAllMembers,
                .refuse(isLossUnbounded: false),
            ],
            [lostReplicated, unsafeReplay]),
        Case(
            "rows that confirm nothing", [.checkRows, distrust, renumber(unconfirmed)], [{ $0.rowCheck = .unconfirmed }]
        ),
        Case(
            "the first reason is reported", [.checkRows, distrust, renumber("DDL")],
            [unproven, { $0.rowCheck = .unconfirmed }]),
        Case("an old backup", [.checkRows, .refuse(isLossUnbounded: true)], [{ $0.rowCheck = .noReplayStart }]),
        Case(
            "rows show a larger loss", [.checkRows, distrustAndFence, .checkReplay, replay(unconfirmed)],
            [{ $0.rowCheck = .moreLost(hasStayedFenced: false) }]),
        Case(
            "rows are missing, and only an administrator could write",
            [.searchForIST, .checkRows, distrustAndFence, .checkReplay, replay(unconfirmed)],
            [written, { $0.rowCheck = .moreLost(hasStayedFenced: true) }]),
        Case(
            "rows are missing, and an application may have deleted them",
            [.searchForIST, .checkRows, distrustAndFence, .requireAllMembers, .repair(.export)],
            [written, { $0.rowCheck = .moreLost(hasStayedFenced: false) }]),
        Case(
            "an IST brought everything back", [.searchForIST, distrust, renumber(nodeMissing)],
            [written, lostOwn, { $0.ist = .found(lacksOwnTransactions: false) }]),
        Case(
            "an IST without a trace brought everything back",
            [.checkRows, fence, .checkReplay, .searchForIST, renumber(nodeMissing)],
            [lostOwn, unsafeReplay, { $0.ist = .found(lacksOwnTransactions: false) }]),
        Case(
            "an IST without a trace brought a part back",
            [.checkRows, fence, .checkReplay, .searchForIST, replay(nodeMissing)],
            [lostOwn, unsafeReplay, { $0.ist = .found(lacksOwnTransactions: true) }]),
    ]

    @Test(arguments: cases) func theFactsDecideEachStep(_ example: Case) {
        var known: CrashRecoveryFacts = example.facts
        known.ist = nil
        known.rowCheck = nil
        known.lacksLastWrite = nil
        known.isReplaySafe = nil
        var steps: [CrashRecoveryStep] = []
        recovery: while !steps.contains(known.nextStep) {
            steps.append(known.nextStep)
            switch known.nextStep {
            case .searchForIST: known.ist = example.facts.ist
            case .checkRows: known.rowCheck = example.facts.rowCheck
            case .checkLastWrite: known.lacksLastWrite = example.facts.lacksLastWrite
            case .prepareRepair: known.isPrepared = true
            case .checkReplay: known.isReplaySafe = example.facts.isReplaySafe
            case .requireAllMembers: known.hasAllMembers = true
            case .resumeCapture, .repair, .refuse: break recovery
            }
        }
        #expect(steps == example.steps)
    }
}
