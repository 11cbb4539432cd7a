import NIOCore

/// Rewrites DDL statements that succeeded on the leader but would fail on followers.
///
/// The leader's server changes some things without a trace in its binary log, and logs others in a way that followers
/// cannot run:
///
/// | at the leader | followers would stop with |
/// |---|---|
/// | `RENAME TABLE` of a temporary table, which followers lack | 1146 |
/// | `CREATE USER` after a failed `CREATE OR REPLACE USER`, which dropped the account | 1396 |
/// | `CREATE PROCEDURE` after a failed `DROP DATABASE`, which dropped the routines | 1304 |
/// | `SET PASSWORD FOR 'o'brien'@'%'`, with a name that is not escaped | 1064 |
/// | `DATA DIRECTORY = '/data2'`, a directory that exists on the leader's host | 1 |
/// | `ALGORITHM=INPLACE`, possible at the leader only | 1845 |
/// | `CREATE PROCEDURE … END shop.` in ORACLE mode, where the client wrote `END shop.p` | 1064 |
///
/// So followers get `IF EXISTS`, `OR REPLACE`, escaped names, no directories, `ALGORITHM=DEFAULT` and a plain `END`.
/// The result is what the leader has. MariaDB does the same for `CREATE TABLE` and `DROP TABLE` (`slave_ddl_exec_mode =
/// IDEMPOTENT`).
public enum FollowerDDLRewriter {
    /// The transaction with its DDL statement rewritten for followers; nil if it needs no change, as is usual.
    public static func adapted(_ events: ByteBuffer) -> ByteBuffer? {
        // A statement that failed on the leader must fail on followers too.
        guard let event = BinlogDDLStatement.event(in: events), let query = QueryEvent(event.bytes), query.error == 0,
            let text = adaptedText(of: query)
        else { return nil }
        var output = ByteBuffer(events.readableBytesView.dropLast(event.bytes.readableBytes))
        query.write(withText: text, to: &output)
        return output
    }

    private static func adaptedText(of query: QueryEvent) -> [UInt8]? {
        let text = withoutTruncatedEndLabel(query.textBytes)
        if let (addition, index) = addition(to: text, query.sqlMode) {
            return Array(text[..<index]) + Array(addition.utf8) + Array(text[index...])
        }
        return AccountNameEscaper.quoted(text) ?? TableDDLOptionStripper.adapted(text, query.sqlMode)
            ?? (text.count < query.textBytes.count ? Array(text) : nil)
    }

    /// Repairs a routine that ends in `END shop.p`, which the server logs as `END shop.`, by cutting it to `END`.
    private static func withoutTruncatedEndLabel(_ text: ByteBufferView) -> ByteBufferView {
        guard text.last == UInt8(ascii: "."),
            let space = text.lastIndex(where: { $0 == 0x20 || 0x09...0x0D ~= $0 }),
            text[..<space].suffix(3).elementsEqual("end".utf8, by: { $0 | 0x20 == $1 })
        else { return text }
        return text[..<space]
    }

    private static let replaceable: Set<String> = [
        "event", "function", "package", "procedure", "role", "sequence", "trigger", "user", "view",
    ]
    /// Keywords that may precede the object type in CREATE: ``DEFINER=`app`@`%` SQL SECURITY INVOKER VIEW``.
    private static let attributes: Set<String> = ["aggregate", "algorithm", "definer", "sql"]

    /// The `OR REPLACE` or `IF EXISTS` that the statement lacks, and the index at which to insert it.
    private static func addition(to text: ByteBufferView, _ sqlMode: UInt64) -> (String, ByteBufferView.Index)? {
        var words = SQLWordReader(text, sqlMode: sqlMode)
        let verb = words.next()
        let behindVerb = words.index
        switch verb {
        case "create":
            guard var object = words.next() else { return nil }
            if attributes.contains(object) {
                while !replaceable.contains(object) {
                    guard let word = words.next(skippingOthers: true) else { return nil }
                    object = word
                }
            }
            guard replaceable.contains(object) else { return nil }
            if object == "package" { words.skip("body") }
            return words.next() == "if" ? nil : (" OR REPLACE", behindVerb)
        case "drop", "rename":
            guard let object = words.next(),
                verb == "drop" ? replaceable.contains(object) : object == "table" || object == "tables"
            else { return nil }
            if object == "package" { words.skip("body") }
            let behindObject = words.index
            return words.next() == "if" ? nil : (" IF EXISTS", behindObject)
        default: return nil
        }
    }
}

/// Repairs the account statements that the server generates without escaping names (sql/sql_acl.cc).
private enum AccountNameEscaper {
    /// The fixed text around the quoted names, for each generated account statement.
    private static let forms = [
        ["SET PASSWORD FOR '", "'@'", "'='", "'"], ["SET DEFAULT ROLE '", "' FOR '", "'@'", "'"],
    ].map { $0.map { Array($0.utf8) } }

    /// - Returns: The statement with the quotes inside names escaped; nil if there are none.
    static func quoted(_ text: ByteBufferView) -> [UInt8]? {
        for form in forms where text.starts(with: form[0]) {
            var output = form[0]
            var rest = text.dropFirst(form[0].count)
            for (number, mark) in form.enumerated().dropFirst() {
                let isLast = number == form.count - 1
                let end = isLast ? rest.endIndex - mark.count : rest.indices.first { rest[$0...].starts(with: mark) }
                guard let end, end >= rest.startIndex, rest[end...].starts(with: mark) else { return nil }
                for byte in rest[..<end] {
                    output.append(byte)
                    if byte == UInt8(ascii: "'") { output.append(byte) }
                }
                output += mark
                rest = rest[(end + mark.count)...]
            }
            return output.count > text.count ? output : nil
        }
        return nil
    }
}

/// Removes leader-specific options from CREATE TABLE, ALTER TABLE and CREATE INDEX.
private enum TableDDLOptionStripper {
    /// Keywords that may precede TABLE or INDEX.
    private static let attributes: Set<String> = ["fulltext", "ignore", "online", "or", "replace", "spatial", "unique"]
    /// The ALGORITHM and LOCK values that make a statement fail if the server cannot honour them.
    private static let conditions: [String: Set<String>] = [
        "algorithm": ["inplace", "instant", "nocopy"], "lock": ["none", "shared"],
    ]

    /// Replaces a DIRECTORY option, so that the commas around it stay valid. It only affects MERGE tables, which have
    /// no such option.
    private static let neutralOption = "INSERT_METHOD=NO"

    /// - Returns: The statement without `DATA DIRECTORY` and `INDEX DIRECTORY`, and with DEFAULT for a strict ALGORITHM
    ///   or LOCK; nil if it has none of these.
    static func adapted(_ text: ByteBufferView, _ sqlMode: UInt64) -> [UInt8]? {
        var words = SQLWordReader(text, sqlMode: sqlMode)
        guard let verb = words.next(), verb == "create" || verb == "alter" else { return nil }
        var object = words.next()
        while let word = object, attributes.contains(word) { object = words.next() }
        guard object == "table" || object == "index" else { return nil }
        var output: [UInt8] = []
        var copied = text.startIndex
        var before: (word: String, start: Int, end: Int) = (verb, text.startIndex, words.index)
        // Partition options have no commas and do not allow INSERT_METHOD, so they get no replacement.
        var isInPartition = false
        while let word = words.next(skippingOthers: true) {
            let start = words.wordStart
            // Only spaces or `=` may separate an option's two words, which rules out a column list.
            let between = text[before.end..<start]
            let isNext = between.allSatisfy { $0 == 0x20 || 0x09...0x0D ~= $0 || $0 == UInt8(ascii: "=") }
            if word == "partition" { isInPartition = true }
            if isNext, word == "directory", before.word == "data" || before.word == "index", words.skipString() {
                output += text[copied..<before.start]
                if !isInPartition { output += Array(neutralOption.utf8) }
                copied = words.index
            } else if isNext, conditions[before.word]?.contains(word) == true {
                output += text[copied..<start] + Array("DEFAULT".utf8)
                copied = words.index
            }
            before = (word, start, words.index)
        }
        return copied == text.startIndex ? nil : output + text[copied...]
    }
}
