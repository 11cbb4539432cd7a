import APIModel
import ClusterCore
import Testing

@testable import Replication

@Suite struct MemberChangeDetectorTests {
    @Test func upgradesAndFailedBackupsAreToldOnce() {
        var news = PeerReportChangeDetector()
        func hear(mariadb: String?, failure: String? = nil) -> [String] {
            var report = PeerStatusReport(applied: .zero, last: .zero, database: .replica, mayLead: true)
            report.software = MemberSoftwareVersions(agent: "1.0", mariadb: mariadb)
            report.backup = BackupStatus()
            report.backup?.failure = failure
            return news.take(report, of: "db3").map(\.text)
        }
        #expect(hear(mariadb: "10.11.19") == [])
        #expect(hear(mariadb: nil) == [])
        #expect(hear(mariadb: "11.8.9") == ["db3 runs MariaDB 11.8.9 now, instead of 10.11.19"])
        #expect(hear(mariadb: "11.8.9", failure: "no room") == ["db3 cannot make a backup: no room"])
        #expect(hear(mariadb: "11.8.9", failure: "no room") == [])
        #expect(hear(mariadb: "11.8.9") == ["db3 makes backups again"])
    }
}
