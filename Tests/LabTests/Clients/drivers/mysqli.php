<?php
// PHP's mysqli (mysqlnd), with compression.
//
// needs: php -r 'exit(class_exists("mysqli") ? 0 : 1);'
// run: php -d memory_limit=512M "$FILE"
mysqli_report(MYSQLI_REPORT_OFF);

function connect($init = null, $host = null, $flags = 0) {
    $d = mysqli_init();
    if ($init) { $d->options(MYSQLI_INIT_COMMAND, $init); }
    $d->real_connect($host ?? getenv('HOST'), getenv('DB_USER'), getenv('DB_PASSWORD'), getenv('DB_NAME'), (int) getenv('PORT'), null, MYSQLI_CLIENT_COMPRESS | $flags);
    if ($d->connect_errno) { item('connect', $d->connect_error); exit(1); }
    $d->set_charset('utf8mb4');
    return $d;
}
function item($what, $result) { echo "$what: ", is_string($result) ? $result : json_encode($result, JSON_INVALID_UTF8_SUBSTITUTE), "\n"; }
function failure($d) { return "error {$d->errno} {$d->sqlstate} {$d->error}"; }
function rows($result) { return [array_column($result->fetch_fields(), 'name'), $result->fetch_all()]; }

/** Rows, or what was changed, or the error; of all results. */
function run($d, $sql, ...$values) {
    if ($values) {
        $s = $d->prepare($sql);
        if (!$s || !$s->execute($values)) { return failure($d); }
        $result = $s->get_result();
        return json_encode($result ? rows($result) : [$s->affected_rows, $s->insert_id], JSON_INVALID_UTF8_SUBSTITUTE);
    }
    $out = [];
    $good = $d->multi_query($sql);
    while (true) {
        if (!$good) { $out[] = failure($d); break; }
        $result = $d->store_result();
        $out[] = $result ? rows($result) : "{$d->affected_rows} changed, id {$d->insert_id}, {$d->warning_count} warnings, {$d->info}";
        if (!$d->more_results()) { break; }
        $good = $d->next_result();
    }
    return json_encode(count($out) > 1 ? $out : $out[0], JSON_INVALID_UTF8_SUBSTITUTE | JSON_UNESCAPED_UNICODE);
}
function number($d, $sql) { $r = $d->query($sql); return $r ? (int) $r->fetch_row()[0] : -1; }

if (getenv('POOLED')) {
    $pool = [connect(), connect()];
    for ($id = 0; $id < getenv('POOLED'); $id++) {
        run($pool[$id % 2], "INSERT INTO pooled VALUES (?)", $id);
        item('pooled', run($pool[1 - $id % 2], "SELECT IF(COUNT(*), 'found', 'missed') AS x FROM pooled WHERE id = ?", $id));
    }
    exit;
}

item('options', run(connect("SET time_zone = '+03:00', sql_mode = 'ANSI_QUOTES'"),
    'SELECT "a", @@time_zone, @@sql_mode, @@collation_connection FROM (SELECT 1 AS a) AS t'));
$d = connect();
foreach (file(getenv('STATEMENTS'), FILE_IGNORE_NEW_LINES) as $sql) {
    if ($sql === '') { $d->close(); $d = connect(); }
    elseif (!str_starts_with($sql, '--')) { item($sql, run($d, $sql)); }
}

run($d, "CREATE TABLE types (id BIGINT UNSIGNED PRIMARY KEY, b BIT(9), t TINYINT, y YEAR, d DECIMAL(30,10), f FLOAT, g DOUBLE, day DATE,
    at DATETIME(6), h TIME, v VARCHAR(50), x VARBINARY(50), e ENUM('a','b'), s SET('x','y'), j JSON, l LONGTEXT, z BLOB, u UUID, i INET6)");
item('types', run($d, 'INSERT INTO types VALUES (?' . str_repeat(',?', 18) . ')', '18446744073709551615', "\1\1", -128, 2026,
    '12345678901234567890.0123456789', 1.5, 1e-300, '2026-02-28', '2026-02-28 23:59:59.999999', '-30:00:00', "é😀\\'\"", "\0'\\", 'b', 'x,y',
    '{"a": 1}', str_repeat('long ', 100), "\0\1", '123e4567-e89b-12d3-a456-426655440000', '::1'));
item('types', run($d, 'SELECT * FROM types'));
item('types', run($d, 'SELECT * FROM types WHERE id > ?', 5));

run($d, 'CREATE TABLE batch (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20))');
$d->autocommit(false);
$s = $d->prepare('INSERT INTO batch (v) VALUES (?)');
for ($i = 0; $i < 300; $i++) { $s->execute(["row $i"]); }
item('batch', $s->insert_id);
$d->commit();
$d->begin_transaction(MYSQLI_TRANS_START_READ_ONLY);
item('read-only', run($d, 'SELECT COUNT(*) FROM batch') . run($d, 'DELETE FROM batch'));
$d->rollback();
$d->autocommit(true);
item('batch', run($d, 'SELECT (SELECT COUNT(*) FROM batch) AS rows_there, @@autocommit'));
item('several statements', run($d, "SELECT 1; INSERT INTO batch (v) VALUES ('multi'); SELECT COUNT(*) FROM batch; SELECT * FROM nope; SELECT 2"));
$d = connect();
run($d, 'CREATE PROCEDURE two(IN a INT, OUT b INT) BEGIN SELECT a; SET b = a + 1; SELECT COUNT(*) FROM batch; END');
item('procedure', run($d, 'CALL two(5, @b)') . run($d, 'SELECT @b'));
item('large parameter', run($d, 'SELECT LENGTH(?) AS length', str_repeat('x', 20000000)));
item('large result', strlen($d->query("SELECT REPEAT('x', 20000000)")->fetch_row()[0]));

function cancel($sql) {
    [$victim, $killer, $start] = [connect(), connect(), microtime(true)];
    $victim->query($sql, MYSQLI_ASYNC);
    do {
        $killer->kill($victim->thread_id) || item('kill', failure($killer));
        $read = $error = $reject = [$victim];
    } while (!mysqli::poll($read, $error, $reject, 0, 50000));
    $victim->reap_async_query();
    item('cancel', ($victim->errno ? 'ended' : 'ran on') . (microtime(true) - $start < 3 ? ' at once' : ' late'));
}
cancel('SELECT SLEEP(4) FROM seq_1_to_2');
cancel('UPDATE batch SET v = SLEEP(4) WHERE id = 1');

$d = connect();
run($d, 'SET wait_timeout = 1');
run($d, "SELECT GET_LOCK(DATABASE(), 0)");
for ($i = 0; $i < 8; $i++) {
    usleep(250000);
    // As frameworks do: mysqli's own ping connects again in some releases.
    if (!@$d->stat()) { item('ping', failure($d)); }
}
item('ping keeps the session', run($d, "SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID() AS held"));

// A persistent connection gets a new login each time it is taken.
for ($i = 0; $i < 3; $i++) {
    $d = connect(null, 'p:' . getenv('HOST'));
    item('persistent', run($d, 'SELECT @a, @@time_zone, @@sql_mode, @@in_transaction, COUNT(*) FROM batch') . run($d, 'SELECT * FROM t'));
    foreach (["SET @a = 1, time_zone = '+01:00', sql_mode = ''", 'CREATE TEMPORARY TABLE t (x INT)', 'BEGIN', 'DELETE FROM batch'] as $sql) { run($d, $sql); }
    $d->close();
}

function isLost($d) { return in_array($d->errno, [2006, 2013, 2055]); }
function change($name) {
    [$d, $idle, $busy, $writer] = [connect(), connect(), connect(), connect()];
    run($d, 'CREATE OR REPLACE TABLE w (id INT PRIMARY KEY, server INT)');
    run($d, 'INSERT INTO w VALUES (0, @@server_id)');
    run($idle, 'SET STATEMENT sql_select_limit=2 FOR SELECT id FROM batch');
    run($idle, "SET time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'");
    run($busy, 'BEGIN');
    run($busy, "UPDATE batch SET v = 'never' WHERE id = 5");
    echo "ready for $name\n";
    for ($number = 0; number($d, 'SELECT COUNT(DISTINCT server) FROM w') !== 2; usleep(100000)) {
        $number++;
        $writer->query("INSERT INTO w VALUES ($number, @@server_id)");
        while (isLost($writer)) {
            $writer = connect();
            // It may have been written.
            @$writer->query("INSERT IGNORE INTO w VALUES ($number, @@server_id)");
        }
        if ($writer->errno) { item("$name, write", failure($writer)); }
    }
    item("$name, writes", number($writer, "SELECT COUNT(*) - 1 = $number FROM w FOR UPDATE"));
    $r = @$idle->query('SELECT COUNT(*), @@time_zone, @@sql_mode FROM (SELECT "id" FROM batch WHERE "id" < 6) AS b');
    item("$name, idle session", $r ? implode(' ', $r->fetch_row()) : failure($idle));
    @$busy->query('COMMIT');
    item("$name, open transaction", isLost($busy) ? 'lost' : ($busy->errno ? failure($busy) : 'committed'));
}
$changes = array_filter(explode(' ', getenv('CHANGES') ?: ''));
if ($changes) { item('with TLS', number(connect(null, null, MYSQLI_CLIENT_SSL_DONT_VERIFY_SERVER_CERT), 'SELECT 1') === 1 ? 'yes' : 'no'); }
foreach ($changes as $name) { change($name); }
