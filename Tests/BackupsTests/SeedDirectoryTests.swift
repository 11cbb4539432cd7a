import Foundation
import Galera
import LabSupport
import Platform
import Testing

@testable import Restore

@Suite struct SeedDirectoryTests {
    @Test func filesGoWhereTheNodesOptionsWantThem() throws {
        let folder: String = try Lab.makeFolder("seed-directory")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let file: String = folder + "/my.cnf"
        try DurableFile.write(
            """
            [mariadbd]
            datadir=\(folder)/data/
            innodb-log-group-home-dir=\(folder)/redo
            innodb_undo_directory=./undo
            loose_aria_log_dir_path=../redo
            innodb_data_home_dir=
            innodb_data_file_path=ibdata1:12M;\(folder)/system/ibdata2:12M:autoextend

            """, to: file)
        func refusal(_ directory: String = "data") -> String {
            "\(Result { try SeedDirectory("\(folder)/\(directory)", defaultsFile: file) })"
        }
        for name in ["data", "redo"] { try DurableFile.makeDirectory("\(folder)/\(name)") }
        try DurableFile.write("old", to: folder + "/redo/ib_logfile0")
        #expect(refusal("redo").contains("correct --datadir"))
        #expect(refusal().contains("innodb_log_group_home_dir, has ib_logfile0"))
        try DurableFile.remove(folder + "/redo/ib_logfile0")
        #expect(refusal().contains("innodb_data_file_path, cannot be written"))
        try DurableFile.makeDirectory(folder + "/system")

        let directory: SeedDirectory = try SeedDirectory(folder + "/data", defaultsFile: file)
        let paths: [String] = [
            "data/ibdata1", "system/ibdata2", "redo/ib_logfile0", "data/undo/undo001", "redo/aria_log_control",
            "redo/aria_log.00000001",
        ]
        try DurableFile.makeDirectory(directory.draft + "/undo002")
        for path in paths {
            try DurableFile.write(path, to: "\(directory.draft)/\(path.split(separator: "/").last ?? "")")
        }
        try directory.publish()
        for path in paths { #expect(FileManager.default.text(atPath: "\(folder)/\(path)") == path) }
        let names: [String] = try FileManager.default.contentsOfDirectory(atPath: folder + "/data")
        #expect(names.sorted() == ["ibdata1", "undo", "undo002"])
    }

    @Test func optionsThatCannotReadTheCopyAreNamed() {
        let source: SiteServerSettings = SiteServerSettings([
            "innodb_page_size": "8192", "innodb_data_file_path": "ibdata1:1G;ibdata2:12M:autoextend",
            "lower_case_table_names": "1", "key_plugin": "file_key_management", "encrypted": "ON",
        ])
        func advice(_ lines: [String]?) -> [String] {
            SeededNodeOptions(lines?.map(OptionFileLine.init(_:)), dataDirectory: "/data").advice(for: source)
        }
        let fitting: [String] = [
            "innodb_page_size=8k", "innodb_data_file_path=/disk/ibdata1:1024M;ibdata2:10M:autoextend:max:9G",
            "lower_case_table_names=1", "plugin_load_add=file_key_management.so",
        ]
        #expect(advice(fitting).isEmpty)
        for line in fitting {
            let found: [String] = advice(fitting.filter { $0 != line })
            #expect(found.count == 1 && found[0].contains(OptionFileLine(line).name), "\(found)")
        }
        #expect(advice(nil).first?.contains("innodb_log_group_home_dir") == true)
    }
}
