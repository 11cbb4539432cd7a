"""Python's DB-API drivers; mysql.connector with compression.

variants: pymysql MySQLdb mysql.connector mariadb
needs: "${WOLFSCALE_PYTHON:-python3}" -c "import $VARIANT"
run: PYTHONHASHSEED=0 "${WOLFSCALE_PYTHON:-python3}" "$FILE" "$VARIANT"
"""
import datetime
import decimal
import functools
import importlib
import os
import sys
import threading
import time

name = sys.argv[1]
driver = importlib.import_module(name)
mark = "?" if name == "mariadb" else "%s"
login = dict(
    host=os.environ["HOST"], port=int(os.environ["PORT"]), user=os.environ["DB_USER"], password=os.environ["DB_PASSWORD"],
    database=os.environ["DB_NAME"])
if name == "mysql.connector":
    login["compress"] = True
if name in ("mysql.connector", "pymysql"):
    # Else each connection reads all the authorities that the system knows.
    login["ssl_disabled"] = True
several = {"pymysql": {"client_flag": 1 << 16}, "mariadb": {"client_flag": 1 << 16}}.get(name, {})


def connect(autocommit=True, **options):
    connection = driver.connect(**{**login, **options})
    if autocommit:
        set_autocommit = connection.autocommit
        set_autocommit(True) if callable(set_autocommit) else setattr(connection, "autocommit", True)
    return connection


@functools.cache
def cursor_of(connection):
    """One for each connection: mysql.connector sends a ping for a new one, and ROW_COUNT() is 0 after a ping."""
    return connection.cursor()


def run(connection, sql, values=None):
    """The rows, or what was changed, or the error."""
    try:
        cursor = cursor_of(connection)
        cursor.execute(sql, values) if values else cursor.execute(sql)
        if cursor.description:
            return [column[0] for column in cursor.description], [tuple(row) for row in cursor.fetchall()]
        return f"{cursor.rowcount} changed, id {cursor.lastrowid}"
    except driver.Error as error:
        return f"error {getattr(error, 'errno', None) or error.args[0]} {getattr(error, 'sqlstate', '')} {error.args[-1]}"
    except ArithmeticError as error:
        return repr(error)


def item(what, result):
    print(f"{what}: {result}", flush=True)


if "POOLED" in os.environ:
    pool = [connect(), connect()]
    for key in range(int(os.environ["POOLED"])):
        run(pool[key % 2], f"INSERT INTO pooled VALUES ({mark})", (key,))
        item("pooled", run(pool[1 - key % 2], f"SELECT IF(COUNT(*), 'found', 'missed') AS x FROM pooled WHERE id = {mark}", (key,)))
    sys.exit()

c = connect()
item("options", run(c, "SELECT @@autocommit, @@sql_mode, @@time_zone, @@collation_connection, @@character_set_results"))
item("options", run(connect(autocommit=False), "SELECT @@autocommit, @@in_transaction"))
if name != "mariadb":
    strict = connect(**({"sql_mode": "ANSI_QUOTES"} if name != "mysql.connector" else {"sql_mode": ["ANSI_QUOTES"]}))
    item("sql_mode", run(strict, 'SELECT "a", @@sql_mode FROM (SELECT 1 AS a) AS t'))
if name in ("pymysql", "MySQLdb"):
    item("init_command", run(connect(init_command="SET time_zone = '+03:00', sql_mode = 'ANSI'"), "SELECT NOW() = UTC_TIMESTAMP(), @@time_zone, @@sql_mode"))

run(c, """CREATE TABLE types (id BIGINT UNSIGNED PRIMARY KEY, b BIT(9), t TINYINT, y YEAR, d DECIMAL(30,10), f FLOAT, g DOUBLE,
    day DATE, at DATETIME(6), ts TIMESTAMP(3) NULL, h TIME(6), v VARCHAR(50), x VARBINARY(50), e ENUM('a','b'), s SET('x','y'),
    j JSON, l LONGTEXT, z BLOB, u UUID, i INET6)""")
run(c, f"INSERT INTO types VALUES ({','.join([mark] * 20)})", (
    2**64 - 1, 257, -128, 2026, decimal.Decimal("12345678901234567890.0123456789"), 1.5, 1e-300, datetime.date(2026, 2, 28),
    datetime.datetime(2026, 2, 28, 23, 59, 59, 999999), datetime.datetime(2026, 2, 28, 1, 2, 3), datetime.timedelta(hours=-30, microseconds=5),
    "é😀\\'\"", bytes(range(50)), "b", "x,y", '{"a": 1}', "long " * 1000, b"\0\xff", "123e4567-e89b-12d3-a456-426655440000", "::1"))
item("types", run(c, "SELECT * FROM types"))
if name == "mysql.connector":
    prepared = c.cursor(prepared=True)
    for key in (1, 2**64 - 1):
        prepared.execute("SELECT id, d, g, at, v, x FROM types WHERE id = %s", (key,))
        item("prepared", prepared.fetchall())
    prepared.close()

for line in open(os.environ["STATEMENTS"], encoding="utf-8"):
    sql = line.strip()
    if not sql:
        c.close()
        c = connect()
    elif not sql.startswith("--"):
        item(sql, run(c, sql))

c = connect()
run(c, "CREATE TABLE batch (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20))")
cursor = c.cursor()
cursor.executemany(f"INSERT INTO batch (v) VALUES ({mark})", [(f"row {i}",) for i in range(1000)])
item("batch", (cursor.rowcount, run(c, "SELECT COUNT(*), MAX(id) FROM batch")))
cursor.executemany(f"UPDATE batch SET v = {mark} WHERE id = {mark}", [("new", i) for i in range(1, 11)])
item("batch", (cursor.rowcount, run(c, "SELECT COUNT(*) FROM batch WHERE v = 'new'")))

run(c, "CREATE PROCEDURE two(IN a INT, OUT b INT) BEGIN SELECT a; INSERT INTO batch (v) VALUES ('by procedure'); SET b = a + 1; SELECT COUNT(*) FROM batch; END")
cursor.close()
cursor = c.cursor()
answer = cursor.callproc("two", (5, 0))
if name == "mysql.connector":
    item("procedure", (answer, [result.fetchall() for result in cursor.stored_results()]))
else:
    results = [cursor.fetchall()]
    while cursor.nextset():
        if cursor.description:
            results.append(cursor.fetchall())
    item("procedure", (results, run(c, "SELECT @_two_1") if name != "mariadb" else None))
cursor.close()
if name != "mysql.connector":
    m = connect(**several)
    cursor = m.cursor()
    cursor.execute("SELECT 1; INSERT INTO batch (v) VALUES ('multi'); SELECT COUNT(*) FROM batch; SELECT * FROM nope; SELECT 2")
    results = [cursor.fetchall()]
    try:
        while cursor.nextset():
            results.append(cursor.fetchall() if cursor.description else cursor.rowcount)
    except driver.Error as error:
        results.append(error.args)
    item("several statements", results)

big = bytes(range(250)) * 80_000
c = connect()
item("large parameter", run(c, f"SELECT LENGTH({mark}) AS length", (big,)))
rows = run(c, "SELECT REPEAT('x', 20000000)")[1]
item("large result", len(rows[0][0]))


def thread_id(connection):
    found = getattr(connection, "connection_id", None) or connection.thread_id
    return found() if callable(found) else found


def cancelled(sql, own_id):
    victim, killer, results = connect(), connect(), []
    key = thread_id(victim) if own_id else run(victim, "SELECT CONNECTION_ID()")[1][0][0]
    run(victim, "SELECT COUNT(*) FROM batch")
    thread = threading.Thread(target=lambda: results.append(run(victim, sql)))
    start = time.monotonic()
    thread.start()
    while thread.is_alive():
        run(killer, f"KILL QUERY {key}")
        thread.join(0.05)
    return results[0], "at once" if time.monotonic() - start < 3 else "late", run(victim, "SELECT 1")


for own_id in (True, False):
    item("cancel a read", cancelled("SELECT SLEEP(4) FROM seq_1_to_2", own_id))
    item("cancel a write", cancelled("UPDATE batch SET v = SLEEP(4) WHERE id = 1", own_id))

run(c, "SET wait_timeout = 1")
run(c, "SELECT GET_LOCK(DATABASE(), 0)")
for _ in range(8):
    time.sleep(0.25)
    try:
        c.ping()
    except driver.Error as error:
        item("ping", error.args)
item("ping keeps the session", run(c, "SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID()"))

c = connect()
reset = getattr(c, "cmd_reset_connection", None) or getattr(c, "reset", None)
if reset:
    state = "SELECT @a, @@time_zone, @@sql_mode, @@autocommit, @@in_transaction, (SELECT COUNT(*) FROM batch)"
    for _ in range(2):
        for sql in ("SET @a = 1, time_zone = '+01:00', sql_mode = ''", "CREATE TEMPORARY TABLE t (x INT)", "BEGIN", "INSERT INTO batch (v) VALUES ('gone')"):
            run(c, sql)
        reset()
        item("reset", (run(c, state), run(c, "SELECT * FROM t")))


def lost(result):
    return "lost" if str(result).startswith(("error 2006", "error 2013", "error 2055")) else result


changes = os.environ.get("CHANGES", "").split()
if changes:
    tls = {
        "pymysql": {"ssl_disabled": False, "ssl": {"check_hostname": False, "verify_mode": "none"}}, "MySQLdb": {"ssl_mode": "REQUIRED"},
        "mariadb": {"ssl": True, "ssl_verify_cert": False}}
    encrypted = connect(**tls.get(name, {"ssl_disabled": False}))
    item("with TLS", run(encrypted, "SELECT 'yes'")[1][0][0])
for change in changes:
    c = connect()
    run(c, "CREATE OR REPLACE TABLE w (id INT PRIMARY KEY, server INT)")
    run(c, "INSERT INTO w VALUES (0, @@server_id)")
    idle, busy, writer = connect(), connect(), connect()
    run(idle, "SET STATEMENT sql_select_limit=2 FOR SELECT id FROM batch")
    run(idle, "SET time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'")
    run(busy, "BEGIN")
    run(busy, "UPDATE batch SET v = 'never' WHERE id = 5")
    print("ready for " + change, flush=True)
    number = 0
    while run(c, "SELECT COUNT(DISTINCT server) FROM w")[1] != [(2,)]:
        number += 1
        result = run(writer, f"INSERT INTO w VALUES ({number}, @@server_id)")
        while lost(result) == "lost":
            writer = connect()
            # It may have been written.
            result = run(writer, f"INSERT IGNORE INTO w VALUES ({number}, @@server_id)")
        if str(result).startswith("error"):
            item(f"{change}, write", result)
        time.sleep(0.1)
    item(f"{change}, writes", run(writer, f"SELECT COUNT(*) - 1 = {number} FROM w FOR UPDATE")[1][0][0])
    state = run(idle, 'SELECT COUNT(*), @@time_zone, @@sql_mode FROM (SELECT "id" FROM batch WHERE "id" < 6) AS b')
    item(f"{change}, idle session", state if isinstance(state, str) else " ".join(map(str, state[1][0])))
    item(f"{change}, open transaction", lost(run(busy, "COMMIT")))
