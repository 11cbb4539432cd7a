/// The SQL words that affect routing. Any other word is treated as an identifier.
enum SQLKeyword: UInt8, Sendable {
    // Keywords that start a statement.
    case select, with, values, insert, replace, update, delete, truncate, load
    case create, alter, drop, rename
    case begin, start, commit, rollback, savepoint, release, xa
    case set, use, show, describe, explain, call, `do`, kill, help
    case prepare, execute, deallocate, lock, unlock, handler, flush

    // Keywords and variable names inside a statement.
    case `for`, into, procedure, next, previous, returning, foundRowsHint, temporary, transaction, read, only
    case session, global, role, password, statement, `default`
    case query, connection, hard, soft, warnings, errors, sequenceValue
    case timestamp, randomSeed, sessionTrack, namedLock, autocommit, readOnlyMode
    /// A schema whose tables differ from server to server.
    case systemSchema

    /// A keyword that may precede a parenthesis without being a function call.
    case beforeParenthesis
    /// A function of MariaDB without side effects, whose value does not depend on the session's history.
    case pureFunction
    /// ROW_COUNT() and the like, which refer to the previous statement.
    case lastStatementFunction
    /// FOUND_ROWS(), which refers to the last successful statement.
    case foundRows
    /// LAST_INSERT_ID(), `@@last_insert_id` and `@@identity`, which only the connection that wrote can answer.
    case lastInsertID

    static func of(_ bytes: some Collection<UInt8>) -> SQLKeyword? { SQLKeywordHashKey(bytes).flatMap { table[$0] } }

    private static let table = SQLKeywordTable<SQLKeyword>(verbs + parts + structure + functions)

    private static let verbs: [(SQLKeywordHashKey, SQLKeyword)] = [
        (SQLKeywordHashKey("SELECT"), .select), (SQLKeywordHashKey("WITH"), .with),
        (SQLKeywordHashKey("VALUES"), .values),
        (SQLKeywordHashKey("INSERT"), .insert), (SQLKeywordHashKey("REPLACE"), .replace),
        (SQLKeywordHashKey("UPDATE"), .update),
        (SQLKeywordHashKey("DELETE"), .delete), (SQLKeywordHashKey("TRUNCATE"), .truncate),
        (SQLKeywordHashKey("LOAD"), .load),
        (SQLKeywordHashKey("CREATE"), .create), (SQLKeywordHashKey("ALTER"), .alter),
        (SQLKeywordHashKey("DROP"), .drop),
        (SQLKeywordHashKey("RENAME"), .rename), (SQLKeywordHashKey("BEGIN"), .begin),
        (SQLKeywordHashKey("START"), .start),
        (SQLKeywordHashKey("COMMIT"), .commit), (SQLKeywordHashKey("ROLLBACK"), .rollback),
        (SQLKeywordHashKey("SAVEPOINT"), .savepoint),
        (SQLKeywordHashKey("RELEASE"), .release), (SQLKeywordHashKey("XA"), .xa), (SQLKeywordHashKey("SET"), .set),
        (SQLKeywordHashKey("USE"), .use),
        (SQLKeywordHashKey("SHOW"), .show), (SQLKeywordHashKey("DESC"), .describe),
        (SQLKeywordHashKey("DESCRIBE"), .describe),
        (SQLKeywordHashKey("EXPLAIN"), .explain), (SQLKeywordHashKey("CALL"), .call), (SQLKeywordHashKey("DO"), .do),
        (SQLKeywordHashKey("KILL"), .kill),
        (SQLKeywordHashKey("HELP"), .help), (SQLKeywordHashKey("PREPARE"), .prepare),
        (SQLKeywordHashKey("EXECUTE"), .execute),
        (SQLKeywordHashKey("DEALLOCATE"), .deallocate), (SQLKeywordHashKey("LOCK"), .lock),
        (SQLKeywordHashKey("UNLOCK"), .unlock),
        (SQLKeywordHashKey("HANDLER"), .handler), (SQLKeywordHashKey("FLUSH"), .flush),
    ]

    private static let parts: [(SQLKeywordHashKey, SQLKeyword)] = [
        (SQLKeywordHashKey("FOR"), .for), (SQLKeywordHashKey("INTO"), .into),
        (SQLKeywordHashKey("PROCEDURE"), .procedure),
        (SQLKeywordHashKey("NEXT"), .next),
        (SQLKeywordHashKey("PREVIOUS"), .previous), (SQLKeywordHashKey("RETURNING"), .returning),
        (SQLKeywordHashKey("SQL_CALC_FOUND_ROWS"), .foundRowsHint), (SQLKeywordHashKey("TEMPORARY"), .temporary),
        (SQLKeywordHashKey("TRANSACTION"), .transaction), (SQLKeywordHashKey("READ"), .read),
        (SQLKeywordHashKey("ONLY"), .only),
        (SQLKeywordHashKey("SESSION"), .session), (SQLKeywordHashKey("GLOBAL"), .global),
        (SQLKeywordHashKey("ROLE"), .role),
        (SQLKeywordHashKey("PASSWORD"), .password), (SQLKeywordHashKey("STATEMENT"), .statement),
        (SQLKeywordHashKey("DEFAULT"), .default),
        (SQLKeywordHashKey("QUERY"), .query), (SQLKeywordHashKey("CONNECTION"), .connection),
        (SQLKeywordHashKey("HARD"), .hard),
        (SQLKeywordHashKey("SOFT"), .soft), (SQLKeywordHashKey("WARNINGS"), .warnings),
        (SQLKeywordHashKey("ERRORS"), .errors),
        (SQLKeywordHashKey("NEXTVAL"), .sequenceValue), (SQLKeywordHashKey("CURRVAL"), .sequenceValue),
        (SQLKeywordHashKey("LASTVAL"), .sequenceValue), (SQLKeywordHashKey("SETVAL"), .sequenceValue),
        (SQLKeywordHashKey("TIMESTAMP"), .timestamp),
        (SQLKeywordHashKey("RAND_SEED1"), .randomSeed), (SQLKeywordHashKey("RAND_SEED2"), .randomSeed),
        (SQLKeywordHashKey("SESSION_TRACK_SYSTEM_VARIABLES"), .sessionTrack),
        (SQLKeywordHashKey("SESSION_TRACK_SCHEMA"), .sessionTrack),
        (SQLKeywordHashKey("SESSION_TRACK_STATE_CHANGE"), .sessionTrack),
        (SQLKeywordHashKey("SESSION_TRACK_TRANSACTION_INFO"), .sessionTrack),
        (SQLKeywordHashKey("GET_LOCK"), .namedLock),
        (SQLKeywordHashKey("AUTOCOMMIT"), .autocommit), (SQLKeywordHashKey("TX_READ_ONLY"), .readOnlyMode),
        (SQLKeywordHashKey("TRANSACTION_READ_ONLY"), .readOnlyMode),
        (SQLKeywordHashKey("INFORMATION_SCHEMA"), .systemSchema),
        (SQLKeywordHashKey("PERFORMANCE_SCHEMA"), .systemSchema), (SQLKeywordHashKey("MYSQL"), .systemSchema),
        (SQLKeywordHashKey("SYS"), .systemSchema), (SQLKeywordHashKey("PROCESSLIST"), .systemSchema),
        (SQLKeywordHashKey("WARNING_COUNT"), .lastStatementFunction),
        (SQLKeywordHashKey("ERROR_COUNT"), .lastStatementFunction),
        (SQLKeywordHashKey("FOUND_ROWS"), .foundRows), (SQLKeywordHashKey("ROW_COUNT"), .lastStatementFunction),
        (SQLKeywordHashKey("LAST_INSERT_ID"), .lastInsertID), (SQLKeywordHashKey("IDENTITY"), .lastInsertID),
    ]

    private static let structure: [(SQLKeywordHashKey, SQLKeyword)] = [
        "ALL", "AND", "ANY", "AS", "BETWEEN", "BINARY", "BY", "CASE", "CROSS", "DISTINCT", "DISTINCTROW", "DIV", "ELSE",
        "END", "ESCAPE", "EXCEPT", "EXISTS", "FORCE", "FROM", "GROUP", "HAVING", "IGNORE", "IN", "INDEX", "INNER",
        "INTERSECT", "INTERVAL", "IS", "JOIN", "KEY", "LATERAL", "LIKE", "LIMIT", "MATCHED", "NATURAL",
        "NOT", "OFFSET", "ON", "OR", "ORDER", "OVER", "PARTITION", "RECURSIVE", "REGEXP", "RLIKE", "ROWS", "RANGE",
        "SEPARATOR", "SOME", "STRAIGHT_JOIN", "THEN", "UNION", "USING", "WHEN", "WHERE", "XOR", "AGAINST", "ROW",
        "CHAR", "VARCHAR", "DECIMAL", "NUMERIC", "DOUBLE", "FLOAT", "SIGNED", "UNSIGNED", "PRIMARY", "COLUMNS", "PATH",
    ].map { (SQLKeywordHashKey($0), .beforeParenthesis) }

    private static let functions: [(SQLKeywordHashKey, SQLKeyword)] = ReplicaSafeFunctions.names.map {
        (SQLKeywordHashKey($0), .pureFunction)
    }
}

/// Functions without side effects, whose result is the same on every member with the same rows and session variables.
/// Any other function, including every stored one, sends a statement to the leader.
enum ReplicaSafeFunctions {
    static let names: [StaticString] = aggregates + numbers + texts + times + conditions + json + windows + others

    private static let aggregates: [StaticString] = [
        "AVG", "BIT_AND", "BIT_OR", "BIT_XOR", "COUNT", "GROUP_CONCAT", "JSON_ARRAYAGG", "JSON_OBJECTAGG", "MAX", "MIN",
        "STD", "STDDEV", "STDDEV_POP", "STDDEV_SAMP", "SUM", "VARIANCE", "VAR_POP", "VAR_SAMP",
    ]
    private static let numbers: [StaticString] = [
        "ABS", "ACOS", "ASIN", "ATAN", "ATAN2", "BIT_COUNT", "CEIL", "CEILING", "CONV", "COS", "COT", "CRC32", "CRC32C",
        "DEGREES", "EXP", "FLOOR", "LN", "LOG", "LOG10", "LOG2", "MOD", "PI", "POW", "POWER", "RADIANS", "ROUND",
        "SIGN", "SIN", "SQRT", "TAN", "TRUNCATE", "GREATEST", "LEAST", "OCT", "BIN", "HEX", "UNHEX",
    ]
    private static let texts: [StaticString] = [
        "ASCII", "BIT_LENGTH", "CHARACTER_LENGTH", "CHAR_LENGTH", "CHR", "CONCAT", "CONCAT_WS", "ELT", "EXPORT_SET",
        "EXTRACTVALUE", "FIELD", "FIND_IN_SET", "FORMAT", "FROM_BASE64", "INSTR", "LCASE", "LEFT", "LENGTH",
        "LENGTHB", "LOCATE", "LOWER", "LPAD", "LTRIM", "MAKE_SET", "MATCH", "MD5", "MID", "NATURAL_SORT_KEY",
        "OCTET_LENGTH", "ORD", "POSITION", "QUOTE", "REGEXP_INSTR", "REGEXP_REPLACE", "REGEXP_SUBSTR", "REPEAT",
        "REVERSE", "RIGHT", "RPAD", "RTRIM", "SHA", "SHA1", "SHA2", "SOUNDEX", "SPACE", "STRCMP", "SUBSTR",
        "SUBSTRING", "SUBSTRING_INDEX", "TO_BASE64", "TO_CHAR", "TRIM", "UCASE", "UPPER", "WEIGHT_STRING", "SFORMAT",
        "COMPRESS", "UNCOMPRESS", "UNCOMPRESSED_LENGTH", "AES_DECRYPT", "AES_ENCRYPT",
    ]
    private static let times: [StaticString] = [
        "ADDDATE", "ADDTIME", "ADD_MONTHS", "CONVERT_TZ", "CURDATE", "CURRENT_DATE", "CURRENT_TIME",
        "CURRENT_TIMESTAMP", "CURTIME", "DATE", "DATEDIFF", "DATE_ADD", "DATE_FORMAT", "DATE_SUB", "DAY", "DAYNAME",
        "DAYOFMONTH", "DAYOFWEEK", "DAYOFYEAR", "EXTRACT", "FROM_DAYS", "FROM_UNIXTIME", "GET_FORMAT", "HOUR",
        "LAST_DAY", "LOCALTIME", "LOCALTIMESTAMP", "MAKEDATE", "MAKETIME", "MICROSECOND", "MINUTE", "MONTH",
        "MONTHNAME", "NOW", "PERIOD_ADD", "PERIOD_DIFF", "QUARTER", "SECOND", "SEC_TO_TIME", "STR_TO_DATE", "SUBDATE",
        "SUBTIME", "SYSDATE", "TIME", "TIMEDIFF", "TIMESTAMPADD", "TIMESTAMPDIFF", "TIME_FORMAT",
        "TIME_TO_SEC", "TO_DAYS", "TO_SECONDS", "UNIX_TIMESTAMP", "UTC_DATE", "UTC_TIME", "UTC_TIMESTAMP", "WEEK",
        "WEEKDAY", "WEEKOFYEAR", "YEAR", "YEARWEEK",
    ]
    private static let conditions: [StaticString] = [
        "CAST", "COALESCE", "CONVERT", "IF", "IFNULL", "ISNULL", "NULLIF", "NVL", "NVL2",
        "COLLATION", "COERCIBILITY",
    ]
    private static let json: [StaticString] = [
        "JSON_ARRAY", "JSON_ARRAY_APPEND", "JSON_ARRAY_INSERT", "JSON_COMPACT", "JSON_CONTAINS",
        "JSON_CONTAINS_PATH", "JSON_DEPTH", "JSON_DETAILED", "JSON_EQUALS", "JSON_EXISTS", "JSON_EXTRACT",
        "JSON_INSERT", "JSON_KEYS", "JSON_LENGTH", "JSON_LOOSE", "JSON_MERGE", "JSON_MERGE_PATCH",
        "JSON_MERGE_PRESERVE", "JSON_NORMALIZE", "JSON_OBJECT", "JSON_OVERLAPS", "JSON_PRETTY", "JSON_QUERY",
        "JSON_QUOTE", "JSON_REMOVE", "JSON_REPLACE", "JSON_SEARCH", "JSON_SET", "JSON_TABLE", "JSON_TYPE",
        "JSON_UNQUOTE", "JSON_VALID", "JSON_VALUE",
    ]
    private static let windows: [StaticString] = [
        "CUME_DIST", "DENSE_RANK", "FIRST_VALUE", "LAG", "LAST_VALUE", "LEAD", "MEDIAN", "NTH_VALUE", "NTILE",
        "PERCENTILE_CONT", "PERCENTILE_DISC", "PERCENT_RANK", "RANK", "ROW_NUMBER",
    ]
    private static let others: [StaticString] = [
        "INET6_ATON", "INET6_NTOA", "INET_ATON", "INET_NTOA", "IS_IPV4", "IS_IPV6", "IS_IPV4_COMPAT", "IS_IPV4_MAPPED",
        "ST_ASTEXT", "ST_ASWKT", "ST_ASBINARY", "ST_CONTAINS", "ST_DISTANCE", "ST_DISTANCE_SPHERE", "ST_EQUALS",
        "ST_GEOMFROMTEXT", "ST_INTERSECTS", "ST_WITHIN", "ST_X", "ST_Y", "ST_AREA", "ST_LENGTH", "ST_SRID", "POINT",
    ]
}

/// A word of at most 32 bytes, in capitals, for look-ups that allocate nothing.
struct SQLKeywordHashKey: Hashable {
    private var parts: SIMD4<UInt64> = .zero

    static let bytesMax = 32

    /// Nil if the word is too long to be a keyword.
    init?(_ bytes: some Collection<UInt8>) {
        guard bytes.count <= Self.bytesMax else { return nil }
        var index = 0
        for byte in bytes {
            let capital = (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte) ? byte & 0xDF : byte
            parts[index >> 3] |= UInt64(capital) << UInt64((index & 7) * 8)
            index += 1
        }
    }

    init(_ word: StaticString) {
        guard let key = word.withUTF8Buffer({ SQLKeywordHashKey($0) }) else {
            preconditionFailure("\(word) is too long for a keyword")
        }
        self = key
    }

    var bucket: Int {
        var mixed = parts[0] &* 0x9E37_79B9_7F4A_7C15
        mixed ^= (parts[1] &+ parts[2] &* 31 &+ parts[3] &* 131) &* 0xC2B2_AE3D_27D4_EB4F
        return Int(truncatingIfNeeded: mixed >> 40)
    }
}

/// A keyword hash table with open addressing in one array, so that a lookup takes a few comparisons.
struct SQLKeywordTable<Value>: Sendable where Value: Sendable {
    private var slots: [(key: SQLKeywordHashKey, value: Value)?]
    private let mask: Int

    init(_ entries: [(SQLKeywordHashKey, Value)]) {
        var size = 64
        while size < entries.count * 3 { size *= 2 }
        slots = Array(repeating: nil, count: size)
        mask = size - 1
        for (key, value) in entries {
            var index = key.bucket & mask
            while let slot = slots[index], slot.key != key { index = (index + 1) & mask }
            slots[index] = (key, value)
        }
    }

    subscript(key: SQLKeywordHashKey) -> Value? {
        var index = key.bucket & mask
        while let slot = slots[index] {
            if slot.key == key { return slot.value }
            index = (index + 1) & mask
        }
        return nil
    }
}
