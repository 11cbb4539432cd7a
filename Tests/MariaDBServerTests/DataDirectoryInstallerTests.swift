import Testing

@testable import MariaDBServer

@Suite struct DataDirectoryInstallerTests {
    @Test func optionsThatDecideAboutFilesAreKept() {
        let lines = [
            "innodb_page_size=8k", "loose-innodb-encrypt-tables=ON", "plugin_load_add=file_key_management",
            "max_connections=9", "init_connect='SET @a=1'", "default_time_zone=Europe/Berlin",
        ]
        #expect(
            DataDirectoryInstaller.fileFormatOptions(lines) == [
                "--innodb_page_size=8k", "--loose_innodb_encrypt_tables=ON", "--plugin_load_add=file_key_management",
            ])
    }

    @Test(
        arguments: [
            ("Europe/Berlin", true), ("'UTC'", true), ("SYSTEM", false), ("+01:00", false), (nil, false),
        ] as [(String?, Bool)])
    func namedTimeZonesNeedTables(zone: String?, needed: Bool) {
        #expect(DataDirectoryInstaller.needsTimeZones(zone) == needed)
    }
}
