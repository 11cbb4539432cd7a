import ClusterCore
import DataTransfer
import Foundation
import LabSupport
import MariaDBClient
import Testing

@testable import Backups

@Suite struct TableRestoreServerTests {
    private static let schema: String = """
        CREATE DATABASE shop; USE shop; CREATE TABLE orders (id INT PRIMARY KEY); INSERT INTO orders VALUES (1);
        CREATE TABLE items (id INT PRIMARY KEY, o INT, CONSTRAINT Of_order FOREIGN KEY (o) REFERENCES orders (id));
        INSERT INTO items VALUES (1, 1);
        CREATE TRIGGER IF NOT EXISTS shop.`default order` BEFORE INSERT ON items FOR EACH ROW SET NEW.o = 1;
        """

    /// One pair of servers serves all of these checks, because starting it takes most of the time.
    @Test func tablesAreRestoredDespiteNamesInUseAndDocumentIDs() async throws {
        try await MariaDBServer.withServer(id: 1) { backup in
            try await MariaDBServer.withServer(id: 2) { live in
                for server in [backup, live] { try await server.sql(Self.schema) }
                try await Self.restoresBesideARenamedTable(from: backup, into: live)
                try await Self.restoresDocumentIDsInAnyOrder(from: backup, into: live)
                try await Self.namesWhatItCannotRestore(from: backup, into: live)
            }
        }
    }

    private static func restoresBesideARenamedTable(from backup: MariaDBServer, into live: MariaDBServer) async throws {
        try await live.sql("RENAME TABLE items TO items_bad", database: "shop")
        let notes: [String] = try restore("items", from: backup, into: live).notes
        #expect(
            notes.map { $0.prefix { $0 != "," } } == [
                "the foreign key Of_order of shop.items is restored as Of_order_restored",
                "the trigger shop.default order is restored as default order_restored",
            ])
        try await live.sql("INSERT INTO shop.items VALUES (2, NULL)")
        #expect(try await live.sql("SELECT * FROM shop.items") == [["1", "1"], ["2", "1"]])
        await #expect(throws: MariaDBServerError.self) { try await live.sql("UPDATE shop.items SET o = 9") }

        try await live.sql("RENAME TABLE items TO items_worse, orders TO orders_bad", database: "shop")
        let again: [String] = try restore("items", from: backup, into: live).notes
        #expect(again.contains { $0.contains("as Of_order_restored2,") }, "\(again)")
        #expect(again.contains { $0.contains("shop.orders, which does not exist") }, "\(again)")
    }

    private static func restoresDocumentIDsInAnyOrder(from backup: MariaDBServer, into live: MariaDBServer) async throws
    {
        try await backup.sql(
            """
            CREATE TABLE pages (id INT PRIMARY KEY, FTS_DOC_ID BIGINT UNSIGNED NOT NULL, body TEXT, FULLTEXT (body));
            INSERT INTO pages VALUES (2, 1, 'wolf'), (1, 2, 'scale')
            """, database: "shop")
        #expect(try restore("pages", from: backup, into: live).tables.map(\.rows) == [2])
        #expect(try await live.value("SELECT id FROM shop.pages WHERE MATCH (body) AGAINST ('wolf')") == "2")
        let shown: String = "SHOW CREATE TABLE shop.pages"
        let original: [[String]] = try await backup.sql(shown)
        #expect(try await live.sql(shown) == original)
    }

    private static func namesWhatItCannotRestore(from backup: MariaDBServer, into live: MariaDBServer) async throws {
        try await backup.sql("INSTALL SONAME 'ha_archive'; CREATE TABLE shop.old (id INT) ENGINE=ARCHIVE")
        let failure: String = "\(Result { try restore("old", from: backup, into: live) })"
        #expect(
            failure.contains("cannot restore shop.old: ") && failure.contains("Install that storage engine"),
            "\(failure)")
    }

    private static func restore(_ table: String, from backup: MariaDBServer, into live: MariaDBServer) throws
        -> TableRestore.Result
    {
        let request: TableRestoreRequest = try TableRestoreRequest(
            .tables([TableName(schema: "shop", name: table)]), as: nil)
        return try TableRestore(request, as: RestoreAccount(createdAt: Date(), isLeased: true), cluster: live.login())
            .run(from: backup.login(), freeBytes: .max) { _ in }
    }
}
