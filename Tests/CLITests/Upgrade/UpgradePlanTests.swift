import API
import APIModel
import ClusterCore
import Testing

@testable import CLI

@Suite struct UpgradePlanTests {
    private func member(
        _ number: UInt16, _ running: String? = "10.11.19", installed: String? = nil, tables: String? = nil,
        agent: String = "0.2.0", mode: String = "managed", role: Role = .voter, state: MemberHealthState = .active
    ) -> MemberStatus {
        let known = Member(id: "db\(number)", number: NodeNumber(number), role: role, address: "db\(number):7654")
        var status = MemberStatus(known, state: state)
        status.software = MemberSoftwareVersions(
            agent: agent, mode: mode, mariadb: running, installed: mode == "managed" ? installed ?? running : nil,
            tables: tables)
        return status
    }

    private func plan(_ members: MemberStatus..., leader: String = "db1") -> UpgradePlan {
        UpgradePlan(ClusterStatus(leaderID: leader, term: Term(3), members: members))
    }

    // MARK: The order

    @Test func learnersAndFollowersComeFirstAndTheLeaderLast() {
        let plan = plan(member(1), member(2), member(3), member(4, role: .learner))
        #expect(plan.hosts.map(\.id) == ["db4", "db2", "db3", "db1"])
        #expect(plan.next == nil && plan.obstacles.isEmpty)
        let text = UpgradePlanFormatter.render(plan)
        #expect(text.contains("in this order: db4, db2, db3, db1"))
        #expect(text.contains("sudo wolfscale upgrade next"))
    }

    @Test func whoHasTheNewReleaseOnItsDiskIsRestartedFirst() {
        let plan = plan(member(1), member(2), member(3, installed: "11.8.9"))
        #expect(plan.next?.id == "db3" && plan.next?.steps == [.restart])
        #expect(plan.hosts.map(\.id) == ["db3", "db2", "db1"])
        #expect(plan.hosts.last?.steps == [.installMariaDB])
        #expect(plan.next?.commands == ["sudo wolfscale upgrade next"])
    }

    @Test func theLeaderWaitsForTheFollowersThoughItsPackageIsInstalled() {
        let plan = plan(member(1, installed: "11.8.9"), member(2), member(3, "11.8.9"))
        #expect(plan.next?.id == "db2" && plan.next?.steps == [.installMariaDB])
    }

    @Test func theLastOneIsTheLeader() {
        let members = [member(1, installed: "10.11.20"), member(2, "10.11.20"), member(3, "10.11.20")]
        let plan = UpgradePlan(ClusterStatus(leaderID: "db1", term: Term(3), members: members))
        #expect(plan.next?.id == "db1" && plan.next?.leads == true && plan.needsRestart("db1"))
    }

    /// After its switchover, if the command was interrupted there.
    @Test func aFormerLeaderComesBeforeTheNewOne() {
        let plan = plan(member(1, installed: "10.11.20"), member(2, "10.11.20"), member(3, "10.11.20"), leader: "db2")
        #expect(plan.next?.id == "db1")
    }

    @Test func whenAllRunTheNewReleaseNobodyIsNext() {
        #expect(plan(member(1, "11.8.9"), member(2, "11.8.9")).next == nil)
    }

    // MARK: What is to be done

    @Test func anOlderAgentIsUpgradedToo() {
        let plan = plan(member(1), member(2, agent: "0.1.9"), member(3, agent: "0.1.9", role: .witness))
        #expect(plan.hosts.map(\.id) == ["db3", "db2", "db1"])
        #expect(plan.next?.steps == [.installAgent])
        #expect(plan.next?.commands == ["sudo apt-get install ./wolfscale.deb"])
    }

    @Test func eachHostGetsTheCommandsOfItsOwnSystem() {
        var (rocky, tarball) = (member(2, agent: "0.1.9"), member(3, agent: "0.1.9"))
        rocky.software?.system = "redhat"
        tarball.software?.system = "debian"
        tarball.software?.tarball = true
        let commands = plan(member(1, "10.11.20"), rocky, tarball).hosts.map { $0.commands.joined(separator: "; ") }
        #expect(commands.contains { $0.contains("dnf install ./wolfscale.rpm") && $0.contains("dnf upgrade") })
        #expect(commands.contains { $0.contains("./install.sh") && $0.contains("apt-get install mariadb-server") })
    }

    @Test func aMemberThatDoesNotSayWhatItRunsHasAnOlderAgent() {
        var old = member(2)
        old.software = nil
        #expect(plan(member(1), old).next?.steps == [.installAgent])
        old.state = .offline
        #expect(plan(member(1), old).next == nil)
    }

    @Test func anAttachedServerIsUpgradedByHand() {
        let plan = plan(member(1, mode: "attached"), member(2, "11.8.9", mode: "attached"))
        #expect(plan.next?.id == "db1")
        #expect(plan.next?.commands.contains("sudo mariadb-upgrade") == true)
        #expect(plan.next?.commands.first == "sudo systemctl stop wolfscale")
        #expect(!plan.needsRestart("db1"))
    }

    @Test func aFailedUpgradeOfTheSystemTablesIsRepeated() {
        #expect(plan(member(1, "11.8.9"), member(2, "11.8.9", tables: "10.11.19")).needsRestart("db2"))
        #expect(!plan(member(1, "11.8.9"), member(2, "11.8.9", tables: "11.8.2")).needsRestart("db2"))
    }

    @Test func anUpgradeThatTheManualDescribesOnlyWarnsIfItWasNotRun() {
        let plan = plan(member(1), member(2, installed: "12.3.3"), member(3))
        #expect(plan.next?.id == "db2" && plan.next?.problem == nil && plan.next?.steps == [.restart])
        #expect(plan.warnings.map { $0.contains("12.3 was not tested") } == [true])
    }

    // MARK: What stands in the way

    @Test(arguments: [
        ("12.1.2", "does not support"), ("10.6.25", "cannot read the files of MariaDB 10.11"),
        ("10.11.18", "and older than"),
    ])
    func aReleaseThatMustNotStartIsNamed(installed: String, reason: String) {
        let plan = plan(member(1), member(2, installed: installed), member(3))
        #expect(plan.next?.id == "db2" && plan.next?.problem?.contains(reason) == true)
        #expect(plan.next?.steps == [.installMariaDB])
        #expect(plan.hosts.filter { $0.id != "db2" }.allSatisfy { $0.steps.isEmpty }, "nobody else is to follow it")
        #expect(UpgradePlanFormatter.render(plan).contains(reason))
    }

    @Test func aReleaseThatKeepsUnconfirmedWritesIsNamed() {
        let plan = plan(member(1, "10.6.21"), member(2, "10.6.21", installed: "10.11.6"), member(3, "10.6.12"))
        #expect(plan.hosts.first { $0.id == "db2" }?.problem?.contains("too old") == true)
        #expect(plan.warnings.count == 1 && plan.warnings[0].hasPrefix("db3 runs MariaDB 10.6.12"))
    }

    @Test func aMemberThatIsNotActiveHoldsUpAllOthers() {
        let offline = plan(member(1), member(2), member(3, nil, state: .offline)).obstacles
        #expect(offline.map(\.member) == ["db3"] && offline.map(\.isTransient) == [false])
        #expect(offline[0].reason.contains("no majority"))
        let five = plan(member(1), member(2), member(3), member(4), member(5, nil, state: .offline)).obstacles
        #expect(five.count == 1 && !five[0].reason.contains("majority"))
        #expect(plan(member(1), member(2, nil, state: .syncing), member(3)).obstacles.map(\.isTransient) == [true])
        #expect(plan(member(1), member(2, state: .diverged)).obstacles.map(\.isTransient) == [false])
    }

    @Test func aLearnerThatIsFarBehindHoldsUpNobody() {
        #expect(plan(member(1), member(2), member(3, role: .learner, state: .lagging)).obstacles.isEmpty)
        #expect(plan(member(1), member(2), member(3, nil, role: .learner, state: .syncing)).obstacles.count == 1)
    }

    // MARK: The way back

    @Test func theWayBackIsOpenWhileOneMemberOfTheOldSeriesIsLeft() {
        func rollbackAdvice(_ members: MemberStatus...) -> String {
            UpgradePlan(ClusterStatus(leaderID: "db1", term: Term(3), members: members)).rollbackAdvice
        }
        #expect(rollbackAdvice(member(1), member(2)).contains("another release of MariaDB 10.11"))
        #expect(
            rollbackAdvice(member(1), member(2, installed: "11.8.9")).contains("no database was opened by MariaDB 11.8")
        )
        #expect(rollbackAdvice(member(1), member(2, "11.8.9"), member(3)).contains("db1, db3 still do"))
        #expect(rollbackAdvice(member(1), member(2, "11.8.9"), member(3, "11.8.9")).contains("db1 is the last one"))
        #expect(rollbackAdvice(member(1, "11.8.9"), member(2, "11.8.9")).contains("no way back to an earlier series"))
        #expect(rollbackAdvice(member(1, nil)).contains("No member says"))
    }
}
