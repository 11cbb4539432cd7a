import ClusterCore
import Foundation
import Testing

@testable import Backups

@Suite struct RestoreAccountTests {
    private let date: Date = Date(timeIntervalSince1970: 1_800_000_000)
    private func at(_ seconds: Int) -> ClusterCore.Instant { .zero + .seconds(seconds) }

    @Test func anAccountLastsWhileItsLeaseIsRenewed() {
        let account: RestoreAccount = RestoreAccount(createdAt: date, isLeased: true)
        var leases: RestoreAccountLeases = RestoreAccountLeases()
        leases.grant(account, for: .seconds(30), at: at(0))
        #expect(leases.abandoned(among: [], at: at(1), date: date) == [], "the list is older than the account")
        #expect(leases.renew(account, at: at(25)) == .seconds(30))
        #expect(leases.abandoned(among: [account], at: at(54), date: date) == [])
        #expect(leases.abandoned(among: [account], at: at(55), date: date) == [account])
        #expect(leases.renew(account, at: at(56)) == nil, "its tables may be dropped already")
        #expect(leases.abandoned(among: [], at: at(57), date: date) == [] && leases.nextExpiry == nil)
    }

    @Test func aNewLeaderDropsWhatNobodyRenews() throws {
        let found: [RestoreAccount] = try ["1800000000_leased1", "1800000000_leased2", "1800000000_3", "1700000000_4"]
            .map { try #require(RestoreAccount(user: "wolfscale_restore_" + $0)) }
        var leases: RestoreAccountLeases = RestoreAccountLeases()
        #expect(leases.abandoned(among: found, at: at(0), date: date) == [found[3]])
        #expect(leases.renew(found[0], at: at(5)) != nil)
        #expect(leases.abandoned(among: Array(found[..<3]), at: at(60), date: date) == [found[1]])
    }

    @Test func onlyTheAccountsOfRestoresAreRecognised() {
        for user in ["wolfscale", "wolfscale_restore_", "wolfscale_restore_1_admin", "wolfscale_restore_1_2_3"] {
            #expect(RestoreAccount(user: user) == nil)
        }
        let account: RestoreAccount = RestoreAccount(createdAt: date, isLeased: true)
        #expect(RestoreAccount(user: account.user)?.isLeased == true)
        #expect(account.unfinishedTable(999_999, in: "shop").name.count <= 64)
    }

    @Test func aGrantNamesOneSchema() {
        #expect(RestoreAccount.pattern(for: #"a_b%c\d"#) == #"a\_b\%c\\d"#)
        let long: String = String(repeating: "x", count: 62)
        #expect(RestoreAccount.pattern(for: long + "%_") == long + "__")
    }
}
