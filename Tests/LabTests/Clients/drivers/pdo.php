<?php
// PHP's PDO, which Laravel and Symfony use, with parameters in the text and with server-side prepared statements.
//
// variants: 1 0
// needs: php -r 'exit(extension_loaded("pdo_mysql") ? 0 : 1);'
// run: php -d memory_limit=512M "$FILE" "$VARIANT"
function connect($options = []) {
    global $argv;
    return new PDO('mysql:host=' . getenv('HOST') . ';port=' . getenv('PORT') . ';dbname=' . getenv('DB_NAME') . ';charset=utf8mb4',
        getenv('DB_USER'), getenv('DB_PASSWORD'), $options + [PDO::ATTR_ERRMODE => PDO::ERRMODE_EXCEPTION, PDO::ATTR_EMULATE_PREPARES => (bool) $argv[1]]);
}
function item($what, $result) { echo "$what: ", is_string($result) ? $result : json_encode($result, JSON_INVALID_UTF8_SUBSTITUTE), "\n"; }

/** Rows, or what was changed, or the error; of all results. */
function run($d, $sql, ...$values) {
    $out = [];
    try {
        $s = $d->prepare($sql);
        $s->execute($values);
        do { $out[] = $s->columnCount() ? $s->fetchAll(PDO::FETCH_ASSOC) : $s->rowCount() . ' changed, id ' . $d->lastInsertId(); } while ($s->nextRowset());
    } catch (PDOException $e) { $out[] = 'error ' . implode(' ', $e->errorInfo ?? [$e->getMessage()]); }
    return json_encode(count($out) > 1 ? $out : $out[0], JSON_INVALID_UTF8_SUBSTITUTE | JSON_UNESCAPED_UNICODE);
}
function value($d, $sql) { return json_decode(run($d, "SELECT ($sql) AS x"), true)[0]['x'] ?? run($d, $sql); }

if (getenv('POOLED')) {
    $pool = [connect(), connect()];
    for ($id = 0; $id < getenv('POOLED'); $id++) {
        run($pool[$id % 2], "INSERT INTO pooled VALUES (?)", $id);
        item('pooled', run($pool[1 - $id % 2], "SELECT IF(COUNT(*), 'found', 'missed') AS x FROM pooled WHERE id = ?", $id));
    }
    exit;
}

item('options', run(connect([PDO::MYSQL_ATTR_INIT_COMMAND => "SET time_zone = '+03:00', sql_mode = 'ANSI_QUOTES'", PDO::MYSQL_ATTR_FOUND_ROWS => true]),
    'SELECT "a", @@time_zone, @@sql_mode, @@collation_connection FROM (SELECT 1 AS a) AS t'));
$d = connect();
foreach (file(getenv('STATEMENTS'), FILE_IGNORE_NEW_LINES) as $sql) {
    if ($sql === '') { $d = null; $d = connect(); }
    elseif (!str_starts_with($sql, '--')) { item($sql, run($d, $sql)); }
}

run($d, "CREATE TABLE types (id BIGINT UNSIGNED PRIMARY KEY, b BIT(9), t TINYINT, y YEAR, d DECIMAL(30,10), f FLOAT, g DOUBLE, day DATE,
    at DATETIME(6), h TIME, v VARCHAR(50), x VARBINARY(50), e ENUM('a','b'), s SET('x','y'), j JSON, l LONGTEXT, z BLOB, u UUID, i INET6)");
item('types', run($d, 'INSERT INTO types VALUES (?' . str_repeat(',?', 18) . ')', '18446744073709551615', "\1", -128, 2026,
    '12345678901234567890.0123456789', 1.5, 1e-300, '2026-02-28', '2026-02-28 23:59:59.999999', '-30:00:00', "é😀\\'\"", "\0'\\", 'b', 'x,y',
    '{"a": 1}', str_repeat('long ', 100), "\0\1", '123e4567-e89b-12d3-a456-426655440000', '::1'));
item('types', run($d, 'SELECT * FROM types WHERE id > ?', 5));

run($d, 'CREATE TABLE batch (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20))');
$d->beginTransaction();
$s = $d->prepare('INSERT INTO batch (v) VALUES (?)');
for ($i = 0; $i < 300; $i++) { $s->execute(["row $i"]); }
item('batch', $d->lastInsertId());
$d->commit();
$d->beginTransaction();
run($d, 'DELETE FROM batch');
$d->rollBack();
$d->setAttribute(PDO::ATTR_AUTOCOMMIT, 0);
item('autocommit', run($d, 'SELECT (SELECT COUNT(*) FROM batch) AS n, @@autocommit'));
$d->setAttribute(PDO::ATTR_AUTOCOMMIT, 1);
run($d, 'CREATE PROCEDURE two(IN a INT, OUT b INT) BEGIN SELECT a; SET b = a + 1; SELECT COUNT(*) FROM batch; END');
item('procedure', run($d, 'CALL two(5, @b)') . run($d, 'SELECT @b'));
item('large parameter', run($d, 'SELECT LENGTH(?) AS length', str_repeat('x', 20000000)));
item('large result', strlen(value($d, "REPEAT('x', 20000000)")));

/** PDO cannot cancel a query; a time limit of the server does. */
item('time limit', run($d, 'SET STATEMENT max_statement_time=0.1 FOR SELECT SLEEP(4) FROM seq_1_to_2') . run($d, 'SELECT COUNT(*) FROM batch'));

$d = connect();
run($d, 'SET wait_timeout = 1');
run($d, 'SELECT GET_LOCK(DATABASE(), 0)');
for ($i = 0; $i < 8; $i++) {
    usleep(250000);
    // PDO has no ping: this is what the driver sends for it.
    if (!@$d->getAttribute(PDO::ATTR_SERVER_INFO)) { item('ping', 'false'); }
}
item('ping keeps the session', run($d, 'SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID() AS held'));

function lost($result) { return preg_match('/error HY000 (2006|2013|2055) /', $result) ? 'lost' : $result; }
function change($name) {
    [$d, $idle, $busy, $writer] = [connect(), connect(), connect(), connect()];
    run($d, 'CREATE OR REPLACE TABLE w (id INT PRIMARY KEY, server INT)');
    run($d, 'INSERT INTO w VALUES (0, @@server_id)');
    run($idle, 'SET STATEMENT sql_select_limit=2 FOR SELECT id FROM batch');
    run($idle, "SET time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'");
    run($busy, 'BEGIN');
    run($busy, "UPDATE batch SET v = 'never' WHERE id = 5");
    echo "ready for $name\n";
    for ($number = 0; (int) value($d, 'SELECT COUNT(DISTINCT server) FROM w') !== 2; usleep(100000)) {
        $number++;
        $result = @run($writer, "INSERT INTO w VALUES ($number, @@server_id)");
        while (lost($result) === 'lost') {
            $writer = connect();
            // It may have been written.
            $result = @run($writer, "INSERT IGNORE INTO w VALUES ($number, @@server_id)");
        }
        if (str_contains($result, 'error')) { item("$name, write", $result); }
    }
    item("$name, writes", json_decode(run($writer, "SELECT COUNT(*) - 1 = $number AS x FROM w FOR UPDATE"), true)[0]['x'] ?? 0);
    item("$name, idle session", (string) @value($idle, 'SELECT CONCAT_WS(\' \', COUNT(*), @@time_zone, @@sql_mode) FROM (SELECT "id" FROM batch WHERE "id" < 6) AS b'));
    $commit = @run($busy, 'COMMIT');
    item("$name, open transaction", lost($commit));
}
$changes = array_filter(explode(' ', getenv('CHANGES') ?: ''));
if ($changes) { item('with TLS', value(connect([PDO::MYSQL_ATTR_SSL_CA => '/etc/ssl/certs/ca-certificates.crt', PDO::MYSQL_ATTR_SSL_VERIFY_SERVER_CERT => false]), "'yes'")); }
foreach ($changes as $name) { change($name); }
