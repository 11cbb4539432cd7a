import ClusterCore
import Testing

@Suite("Letting nodes in") struct AdmissionTests {
    private let logs = (1...9).map { LogIncarnationID(UInt64($0)) }

    private func applicant(_ id: UInt16, log: Int, _ role: Role = .voter, address: String? = nil) -> Member {
        Member(id: "n\(id)", number: node(1), role: role, address: address ?? "host\(id):7654", log: logs[log])
    }

    private var membership: Membership {
        Membership(
            (UInt16(1)...3).map { number in
                var member = member(number)
                member.log = logs[Int(number) - 1]
                return member
            })
    }

    private func decide(_ joining: Member, isSilent: Bool = true) -> JoinDecision {
        .decide(joining, into: membership) { _ in isSilent }
    }

    @Test("A new node begins as a learner")
    func newNode() throws {
        guard case .change(let changed, let number) = decide(applicant(4, log: 3)) else { return #expect(Bool(false)) }
        let member = try #require(changed[number])
        #expect(number == node(4) && member.role == .learner && member.promoteTo == .voter)
        #expect(changed.isOneStep(from: membership))
    }

    @Test("A node that lost its log is another member, without a vote; its old vote is gone")
    func lostLog() throws {
        guard case .change(let changed, let number) = decide(applicant(2, log: 3)) else { return #expect(Bool(false)) }
        #expect(number == node(4) && changed[node(2)] == nil)
        #expect(changed.voters.map(\.number) == [node(1), node(3)])
        #expect(changed[number]?.role == .learner && changed[number]?.promoteTo == .voter)
        #expect(changed.isOneStep(from: membership))
    }

    @Test("As long as the old log answers, nothing is taken from it")
    func oldLogAnswers() {
        #expect(decide(applicant(2, log: 3), isSilent: false) == .awaitSilence)
        let elsewhere = applicant(2, log: 3, address: "other:1")
        #expect(decide(elsewhere, isSilent: false) == .idIsTaken(membership[node(2)]!))
        #expect(decide(applicant(7, log: 3, address: "host2:7654")) == .addressIsTaken(membership[node(2)]!))
    }

    @Test("Who asks again with the same log has the same number")
    func askedTwice() { #expect(decide(applicant(2, log: 1), isSilent: false) == .known(node(2))) }
}
