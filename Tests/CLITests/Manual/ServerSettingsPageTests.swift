import Foundation
import ServerSettings
import Testing

@Suite struct ServerSettingsPageTests {
    @Test func thePageIsUpToDate() throws {
        let path = "docs/reference/server-settings.md"
        let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("../../..")
        let isCurrent =
            try String(contentsOf: root.appendingPathComponent(path), encoding: .utf8) == SettingCatalogPage.render()
        #expect(isCurrent, "run: wolfscale info --server-settings > \(path)")
    }
}
