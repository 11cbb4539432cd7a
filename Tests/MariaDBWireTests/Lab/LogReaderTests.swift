import ClusterCore
import Foundation
import LabSupport
import NIOCore
import Testing

@testable import MariaDBWire

extension Lab {
    /// What reads the log gives the same answers, whichever settings the server has logged with.
    @Suite(.timeLimit(.minutes(5))) struct LogReaderTests {
        private static let script = """
            CREATE OR REPLACE DATABASE a; CREATE TABLE a.t (id INT PRIMARY KEY, note TEXT);
            INSERT INTO a.t SELECT seq, MD5(seq) FROM a.seq_1_to_200; UPDATE a.t SET note = REPEAT('x', 300);
            ALTER TABLE a.t ADD price INT, ALGORITHM=INPLACE; CREATE EVENT a.e ON SCHEDULE EVERY 1 DAY DO DO 1;
            BEGIN; DELETE FROM a.t WHERE id > 100; SAVEPOINT before_the_rest; DELETE FROM a.t; COMMIT;
            CREATE TABLE a.u SELECT 'a row that is long enough' AS c; ANALYZE TABLE a.t; TRUNCATE TABLE mysql.gtid_slave_pos
            """

        private func transactions(_ server: MariaDBServer, _ file: String) throws -> [ByteBuffer] {
            var splitter = BinlogTransactionSplitter()
            return try splitter.append(ByteBuffer(bytes: try server.binlog(file).dropFirst(4)))
        }

        private func lines(_ events: ByteBuffer, pieceBytes: Int = .max) -> [ReadableTransactionSummary.Line] {
            var (summary, rest, lines) = (ReadableTransactionSummary(), events, [ReadableTransactionSummary.Line]())
            while rest.readableBytes > 0, let piece = rest.readSlice(length: min(pieceBytes, rest.readableBytes)) {
                lines += summary.lines(of: piece)
            }
            return lines
        }

        /// What each reader makes of a transaction.
        private func readings(_ events: ByteBuffer) throws -> [String] {
            let decoded = DecodedBinlogTransaction(events)
            var scope = TransactionScope()
            scope.scan(events)
            var (scanner, items) = (BinlogChangeScanner(), [String]())
            try scanner.scan(events) { item, _ in
                if case .row(let row) = item { items.append("\(row.after ?? [])") } else { items.append("\(item)") }
            }
            let answers: [Any?] = [
                lines(events), decoded.statements, decoded.changes.count, decoded.problem, items, scope.statements,
                BinlogDDLStatement(events)?.text,
                FollowerDDLRewriter.adapted(events).flatMap(BinlogDDLStatement.init)?.text,
                CrashUnsafeChange(events), ScheduledEventStatement(events), CreateTableSelect(events)?.hasRows,
                FollowerBinlogFilter.filter(events).map { lines($0) },
            ]
            return answers.map { String(describing: $0) }
        }

        @Test func compressedEventsAndPartialSequenceRowsAreUnderstood() async throws {
            try await MariaDBServer.withServer(id: 1, options: SharedServer.options) { server in
                try await server.sql("FLUSH BINARY LOGS; \(Self.script); FLUSH BINARY LOGS")
                try await server.sql("SET GLOBAL log_bin_compress = ON, log_bin_compress_min_len = 10")
                try await server.sql("\(Self.script); FLUSH BINARY LOGS")
                let (plain, compressed) = (
                    try transactions(server, "binlog.000002"), try transactions(server, "binlog.000003")
                )
                #expect(try server.binlog("binlog.000003").count * 3 < server.binlog("binlog.000002").count)
                try #require(plain.count == compressed.count && plain.count >= 9)
                for (expected, events) in zip(plain, compressed) {
                    #expect(try readings(events) == readings(expected))
                    #expect(lines(expected, pieceBytes: 23) == lines(expected), "the fragments of a large transaction")
                }
                #expect(compressed.flatMap { lines($0) }.contains(.change("DELETE a.t")))

                try await server.sql(
                    """
                    CREATE SEQUENCE a.`größe` NOCACHE; FLUSH BINARY LOGS; DO NEXTVAL(a.`größe`);
                    SET binlog_row_image = MINIMAL; DO SETVAL(a.`größe`, 41); FLUSH BINARY LOGS
                    """)
                var rewriter = PartialSequenceRowRewriter()
                let rewritten = try transactions(server, "binlog.000005").map { rewriter.rewrite($0) }
                try #require(rewritten.count == 2)
                #expect(rewritten[0] == nil)
                #expect(rewritten[1].map { lines($0).last } == .change("DO SETVAL(`a`.`größe`, 42, 0, 0)"))
            }
        }

        @Test func aStatementInLatin1IsReadable() {
            let body = ByteBuffer(bytes: [UInt8](repeating: 0, count: 14) + "DROP TABLE b".utf8 + [0xFC] + "cher".utf8)
            #expect(lines(EventFactory.event(.query, body: body)) == [.change("DROP TABLE bücher")])
        }

        @Test func whatCannotBeShownIsNamed() {
            let events = [
                EventFactory.gtid("1-1-1"), EventFactory.event(200) { $0.writeString("new") }, EventFactory.rows(40),
            ]
            #expect(
                lines(EventFactory.concatenated(events))
                    == [.unreadable("binlog event type 200"), .unreadable("rows of an unknown table")])
        }
    }
}
