// MariaDB Connector/J, with text and with server-side prepared statements.
//
// variants: text prepared
// needs: [ -e /usr/share/java/mariadb-java-client.jar ] && command -v ecj
// build: [ -e "$BUILD/ConnectorJ.class" ] || ecj -17 -proc:none -nowarn -d "$BUILD" -cp /usr/share/java/mariadb-java-client.jar "$FILE"
// run: java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$BUILD:/usr/share/java/mariadb-java-client.jar" ConnectorJ "$VARIANT"
import java.math.BigDecimal;
import java.nio.file.*;
import java.sql.*;
import java.util.*;
import org.mariadb.jdbc.MariaDbPoolDataSource;

class ConnectorJ {
    static boolean prepared;

    static String url(String options) {
        var e = System.getenv();
        return "jdbc:mariadb://" + e.get("HOST") + ":" + e.get("PORT") + "/" + e.get("DB_NAME") + "?user=" + e.get("DB_USER") + "&password="
            + e.get("DB_PASSWORD") + "&useServerPrepStmts=" + prepared + "&rewriteBatchedStatements=" + !prepared + "&allowMultiQueries=true&" + options;
    }

    static Connection connect(String... options) throws SQLException { return DriverManager.getConnection(url(String.join("&", options))); }

    static void item(String what, Object result) { System.out.println(what + ": " + result); }

    static String failure(SQLException e) {
        return "error " + e.getErrorCode() + " " + e.getSQLState() + " " + e.getMessage().replaceAll("\\(conn=-?\\d+\\) ", "").replace("\n", " ");
    }

    /** All results of what was executed. */
    static String results(Statement s, boolean hasRows) throws SQLException {
        var text = new StringBuilder();
        while (true) {
            if (hasRows) {
                var rows = s.getResultSet();
                var columns = rows.getMetaData();
                for (int i = 1; i <= columns.getColumnCount(); i++) text.append(columns.getColumnLabel(i)).append('/').append(columns.getColumnTypeName(i)).append(' ');
                while (rows.next()) {
                    text.append("| ");
                    for (int i = 1; i <= columns.getColumnCount(); i++) text.append(rows.getString(i)).append(' ');
                }
            } else if (s.getUpdateCount() < 0) {
                return text.toString();
            } else {
                text.append(s.getUpdateCount()).append(" changed ");
                if (!(s instanceof CallableStatement)) {
                    var keys = s.getGeneratedKeys();
                    while (keys.next()) text.append("id ").append(keys.getString(1)).append(' ');
                }
            }
            hasRows = s.getMoreResults();
        }
    }

    static String run(Connection c, String sql, Object... values) {
        try (var s = prepared || values.length > 0 ? c.prepareStatement(sql, Statement.RETURN_GENERATED_KEYS) : c.createStatement()) {
            for (int i = 0; i < values.length; i++) ((PreparedStatement) s).setObject(i + 1, values[i]);
            return results(s, s instanceof PreparedStatement p ? p.execute() : s.execute(sql, Statement.RETURN_GENERATED_KEYS));
        } catch (SQLException e) {
            return failure(e);
        }
    }

    static void options() throws SQLException {
        try (var c = connect("sessionVariables=sql_mode='ANSI_QUOTES',time_zone='+03:00'")) {
            item("sessionVariables", run(c, "SELECT \"a\", @@time_zone, @@sql_mode, @@autocommit FROM (SELECT 1 AS a) AS t"));
        }
        try (var c = connect("useUnicode=true", "tcpKeepAlive=true", "sessionVariables=wait_timeout=100", "useBulkStmts=true")) {
            item("options", run(c, "SELECT @@wait_timeout, @@sql_mode, @@collation_connection"));
        }
    }

    static void types(Connection c) throws SQLException {
        run(c, "CREATE TABLE types (id BIGINT UNSIGNED PRIMARY KEY, b BIT(9), t TINYINT, y YEAR, d DECIMAL(30,10), g DOUBLE, day DATE, at DATETIME(6),"
            + " h TIME, v VARCHAR(50), x VARBINARY(50), e ENUM('a','b'), s SET('x','y'), j JSON, l LONGTEXT, z BLOB, u UUID, i INET6)");
        item("types", run(c, "INSERT INTO types VALUES (" + "?,".repeat(17) + "?)", new BigDecimal("18446744073709551615"), new byte[] {1, 1}, -128, 2026,
            new BigDecimal("12345678901234567890.0123456789"), 1e-300, java.sql.Date.valueOf("2026-02-28"), Timestamp.valueOf("2026-02-28 23:59:59.999999"),
            Time.valueOf("12:30:00"), "é😀\\'\"", new byte[] {0, 39, 92, -1}, "b", "x,y", "{\"a\": 1}", "long ".repeat(100), new byte[] {0, -1},
            "123e4567-e89b-12d3-a456-426655440000", "::1"));
        item("types", run(c, "SELECT * FROM types WHERE id > ?", 5));
    }

    static void statements() throws Exception {
        var c = connect();
        for (var sql : Files.readAllLines(Path.of(System.getenv("STATEMENTS")))) {
            if (sql.isBlank()) {
                c.close();
                c = connect();
            } else if (!sql.startsWith("--")) item(sql, run(c, sql));
        }
        c.close();
    }

    static void batch(Connection c) throws SQLException {
        run(c, "CREATE TABLE batch (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20))");
        c.setAutoCommit(false);
        try (var s = c.prepareStatement("INSERT INTO batch (v) VALUES (?)", Statement.RETURN_GENERATED_KEYS)) {
            for (int i = 0; i < 1000; i++) {
                s.setString(1, "row " + i);
                s.addBatch();
            }
            item("batch", s.executeBatch().length + " " + run(c, "SELECT COUNT(*), MAX(id) FROM batch"));
        }
        c.rollback();
        item("rollback", run(c, "SELECT COUNT(*) FROM batch"));
        try (var s = c.createStatement()) {
            for (int i = 0; i < 5; i++) s.addBatch("INSERT INTO batch (id, v) VALUES (" + (i + 1) + ", 'x')");
            item("batch", Arrays.toString(s.executeBatch()));
        }
        c.commit();
        c.setAutoCommit(true);
        item("commit", run(c, "SELECT (SELECT COUNT(*) FROM batch) AS rows_there, @@autocommit"));
    }

    static void limits(Connection c) throws SQLException {
        var sql = "SELECT id FROM batch";
        try (var s = c.createStatement()) {
            s.setMaxRows(2);
            item("setMaxRows", results(s, s.execute(sql)) + run(c, sql));
        }
        try (var s = c.createStatement()) {
            s.setQueryTimeout(1);
            item("setQueryTimeout", results(s, s.execute(sql)));
            s.execute("SELECT SLEEP(5) FROM seq_1_to_2");
        } catch (SQLException e) {
            item("setQueryTimeout", failure(e) + run(c, "SELECT (SELECT COUNT(*) FROM batch) AS rows_there, @@max_statement_time, @@sql_select_limit"));
        }
        try (var s = c.createStatement()) {
            s.setFetchSize(2);
            item("setFetchSize", results(s, s.execute(sql)));
        }
    }

    static void readOnly(Connection c) throws SQLException {
        c.setReadOnly(true);
        c.setAutoCommit(false);
        item("setReadOnly", run(c, "SELECT COUNT(*) FROM batch") + run(c, "DELETE FROM batch WHERE id = 5"));
        c.rollback();
        c.setReadOnly(false);
        item("setReadOnly", run(c, "INSERT INTO batch (v) VALUES ('gone')") + run(c, "SELECT COUNT(*) FROM batch"));
        c.rollback();
        c.setAutoCommit(true);
        c.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
        item("setTransactionIsolation", c.getTransactionIsolation() + run(c, "SELECT @@tx_isolation, (SELECT COUNT(*) FROM batch) AS rows_there"));
    }

    static void procedures(Connection c) throws SQLException {
        run(c, "CREATE PROCEDURE two(IN a INT, OUT b INT) BEGIN SELECT a; SET b = a + 1; SELECT COUNT(*) FROM batch; END");
        try (var s = c.prepareCall("{CALL two(?, ?)}")) {
            s.setInt(1, 5);
            s.registerOutParameter(2, Types.INTEGER);
            item("procedure", results(s, s.execute()) + s.getInt(2));
        }
        try (var s = c.createStatement()) {
            item("several statements", results(s, s.execute(
                "SELECT 1; INSERT INTO batch (v) VALUES ('multi'); SELECT COUNT(*) FROM batch", Statement.RETURN_GENERATED_KEYS)));
        }
    }

    static void largePackets(Connection c) throws SQLException {
        item("large parameter", run(c, "SELECT LENGTH(?) AS length", new byte[20_000_000]));
        try (var s = c.createStatement(); var rows = s.executeQuery("SELECT REPEAT('x', 20000000)")) {
            item("large result", rows.next() ? rows.getString(1).length() : 0);
        }
    }

    static void cancel(String sql) throws Exception {
        try (var c = connect(); var s = c.createStatement()) {
            var result = new String[1];
            var start = System.nanoTime();
            var thread = new Thread(() -> {
                try { result[0] = results(s, s.execute(sql, Statement.RETURN_GENERATED_KEYS)); } catch (SQLException e) { result[0] = failure(e); }
            });
            thread.start();
            var problem = "";
            while (thread.isAlive()) {
                try { s.cancel(); } catch (SQLException e) { problem = " " + failure(e); }
                thread.join(50);
            }
            item("cancel", result[0] + problem + (System.nanoTime() - start < 3e9 ? " at once" : " late"));
        }
    }

    static void ping(Connection c) throws Exception {
        run(c, "SET wait_timeout = 1");
        run(c, "SELECT GET_LOCK(DATABASE(), 0)");
        for (int i = 0; i < 8; i++) {
            Thread.sleep(250);
            if (!c.isValid(5)) item("isValid", false);
        }
        item("isValid keeps the session", run(c, "SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID() AS held"));
    }

    static void pool() throws SQLException {
        try (var pool = new MariaDbPoolDataSource(url("minPoolSize=1&maxPoolSize=1&useResetConnection=true"))) {
            for (int i = 0; i < 3; i++) {
                try (var c = pool.getConnection()) {
                    item("pool", run(c, "SELECT @a, @@time_zone, @@sql_mode, @@in_transaction, COUNT(*) FROM batch") + run(c, "SELECT * FROM t"));
                    run(c, "SET @a = 1, time_zone = '+01:00', sql_mode = ''");
                    run(c, "CREATE TEMPORARY TABLE t (x INT)");
                    c.setAutoCommit(false);
                    run(c, "DELETE FROM batch");
                }
            }
        }
    }

    static void encrypted() throws SQLException {
        try (var c = connect("useSsl=true", "trustServerCertificate=true")) {
            item("with TLS", run(c, "SELECT 1 AS x").endsWith("| 1 ") ? "yes" : "no");
        }
    }

    static boolean isLost(String result) { return result.matches("error \\S+ 08.*") || result.matches("error (2006|2013|1927) .*"); }

    static void change(String name) throws Exception {
        Connection c = connect(), idle = connect(), busy = connect(), writer = connect();
        run(c, "CREATE OR REPLACE TABLE w (id INT PRIMARY KEY, server INT)");
        run(c, "INSERT INTO w VALUES (0, @@server_id)");
        try (var s = idle.createStatement()) {
            s.setMaxRows(2);
            s.execute("SELECT id FROM batch");
        }
        run(idle, "SET time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'");
        busy.setAutoCommit(false);
        run(busy, "UPDATE batch SET v = 'never' WHERE id = 5");
        System.out.println("ready for " + name);
        var number = 0;
        while (!run(c, "SELECT COUNT(DISTINCT server) = 2 AS x FROM w").contains("| 1")) {
            var result = run(writer, "INSERT INTO w VALUES (" + ++number + ", @@server_id)");
            while (isLost(result)) {
                writer = connect();
                // It may have been written.
                result = run(writer, "INSERT IGNORE INTO w VALUES (" + number + ", @@server_id)");
            }
            if (result.startsWith("error")) item(name + ", write", result);
            Thread.sleep(100);
        }
        item(name + ", writes", run(writer, "SELECT COUNT(*) - 1 = " + number + " AS x FROM w FOR UPDATE").replaceAll(".*\\| ", "").trim());
        item(name + ", idle session", run(idle, "SELECT COUNT(*), @@time_zone, @@sql_mode FROM (SELECT \"id\" FROM batch WHERE \"id\" < 6) AS b")
            .replaceAll(".*\\| ", "").trim());
        var commit = "committed";
        try { busy.commit(); } catch (SQLException e) { commit = failure(e); }
        item(name + ", open transaction", isLost(commit) ? "lost" : commit);
    }

    public static void main(String[] arguments) throws Exception {
        prepared = arguments[0].equals("prepared");
        if (System.getenv("POOLED") != null) {
            Connection[] pool = {connect(), connect()};
            for (int id = 0; id < Integer.parseInt(System.getenv("POOLED")); id++) {
                run(pool[id % 2], "INSERT INTO pooled VALUES (?)", id);
                item("pooled", run(pool[1 - id % 2], "SELECT IF(COUNT(*), 'found', 'missed') AS x FROM pooled WHERE id = ?", id));
            }
            return;
        }
        options();
        statements();
        try (var c = connect()) {
            types(c);
            batch(c);
            limits(c);
            readOnly(c);
        }
        try (var c = connect()) {
            procedures(c);
            largePackets(c);
        }
        cancel("SELECT SLEEP(4) FROM seq_1_to_2");
        cancel("UPDATE batch SET v = SLEEP(4) WHERE id = 1");
        ping(connect());
        pool();
        var changes = System.getenv().getOrDefault("CHANGES", "");
        if (changes.isEmpty()) return;
        encrypted();
        for (var name : changes.split(" ")) change(name);
    }
}
