import MariaDBClient
import Testing

@testable import Galera

@Suite struct APIAccountGrantsTests {
    private func grants(_ lines: [String], database: String?) -> APIAccountGrants {
        let usage = "GRANT USAGE ON *.* TO `wolfscale_api`@`%` IDENTIFIED BY PASSWORD '*1A'"
        return APIAccountGrants(lines: [usage] + lines.map { "GRANT \($0) TO `wolfscale_api`@`%`" }, database: database)
    }

    @Test func onlyWhatTheSettingImpliesIsUsable() {
        let shop = #"ALL PRIVILEGES ON `my\_shop`.*"#
        #expect(grants([shop], database: "my_shop").corrections.isEmpty)
        for extra in ["FILE ON *.*", "SELECT ON `hr`.`pay`", "`admin`", "ALL PRIVILEGES ON `%`.*"] {
            let found = grants([shop, extra], database: "my_shop")
            #expect(!found.isUsable && found.corrections.first?.text.hasPrefix("REVOKE ALL") == true, "\(extra)")
        }
        // Without the grant on `mysql`, the wildcard covers that schema too.
        #expect(!grants(["ALL PRIVILEGES ON `%`.*", "SELECT, EXECUTE ON `sys`.*"], database: nil).isUsable)
        let narrowed = grants(["SELECT ON `shop`.*"], database: "shop")
        #expect(narrowed.isUsable && narrowed.corrections.count == 1)
    }
}

@Test func scheduledVerificationsReachEveryNodeAndKeepThoseThatDiffer() {
    var rotation = NodeRotation()
    rotation.differing = ["b2"]
    let runs = (0..<4).map { _ in rotation.choose(from: ["b2", "a2", "a3"], advances: true).sorted() }
    #expect(runs == [["a2", "b2"], ["a3", "b2"], ["b2"], ["a2", "b2"]])
    #expect(rotation.choose(from: ["b2", "a2"], advances: false) == ["b2"])
}
