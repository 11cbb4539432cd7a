import Testing
import WANLink

@testable import Galera
@testable import Probes

@Suite struct NodeDiscoveryTests {
    @Test(arguments: [
        ("10.0.0.2:3307", "10.0.0.2:3307"), ("10.0.0.2:0", "10.0.0.2:3306"), ("db2", "db2:3306"),
        ("[fd00::2]:3306", "[fd00::2]:3306"), ("AUTO", nil), ("", nil), ("0.0.0.0:3306", nil), ("127.0.0.1:3306", nil),
    ])
    func aMemberIsReachedAtTheAddressThatItReports(reported: String, expected: String?) {
        let member = GaleraMember(id: "2", name: "a2", address: reported)
        #expect(member.sqlAddress(listedBy: PeerAddress(host: "10.0.0.1", port: 3_306))?.description == expected)
    }
}
