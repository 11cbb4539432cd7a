// Node's mysql, with its pool.
//
// needs: NODE_PATH=/usr/share/nodejs node -e 'require("mysql")'
// run: NODE_PATH=/usr/share/nodejs node "$FILE"
const fs = require('fs');
const mysql = require('mysql');
const env = process.env;
const login = {
  host: env.HOST, port: Number(env.PORT), user: env.DB_USER, password: env.DB_PASSWORD, database: env.DB_NAME, charset: 'utf8mb4',
  multipleStatements: true, supportBigNumbers: true,
};
const item = (what, result) => console.log(`${what}: ${typeof result === 'string' ? result : JSON.stringify(result)}`);
const pause = (ms) => new Promise((done) => setTimeout(done, ms));
const failure = (e) => `error ${e.errno} ${e.code} ${e.sqlMessage || e.message}`;

function connect(options) {
  const c = mysql.createConnection({ ...login, ...options });
  c.on('error', () => {});
  return c;
}

/** Rows, or what was changed, or the error, as text. */
const run = (c, sql, values) => new Promise((done) => {
  c.query(sql, values, (error, result, fields) => {
    if (error) return done(failure(error));
    if (fields) return done(JSON.stringify(result));
    done(`${result.affectedRows} changed, id ${result.insertId}, ${result.warningCount} warnings ${result.message}`);
  });
});
const call = (c, method, ...values) => new Promise((done) => c[method](...values, (error) => done(error ? failure(error) : 'good')));

async function statements() {
  let c = connect();
  for (const sql of fs.readFileSync(env.STATEMENTS, 'utf8').trimEnd().split('\n')) {
    if (sql === '') {
      c.end();
      c = connect();
    } else if (!sql.startsWith('--')) item(sql, await run(c, sql));
  }
  c.end();
}

async function types(c) {
  await run(c, `CREATE TABLE types (id BIGINT UNSIGNED PRIMARY KEY, b BIT(9), t TINYINT, y YEAR, d DECIMAL(30,10), f FLOAT, g DOUBLE, day DATE,
    at DATETIME(3), h TIME, v VARCHAR(50), x VARBINARY(50), e ENUM('a','b'), s SET('x','y'), j JSON, l LONGTEXT, z BLOB, u UUID, i INET6)`);
  item('types', await run(c, 'INSERT INTO types VALUES (?)', [['18446744073709551615', Buffer.from([1, 1]), -128, 2026, '12345678901234567890.0123456789',
    1.5, 1e-300, '2026-02-28', new Date('2026-02-28T23:59:59.999Z'), '-30:00:00', 'é😀\\\'"', Buffer.from([0, 39, 92, 255]), 'b', 'x,y', '{"a": 1}',
    'long '.repeat(100), Buffer.from([0, 255]), '123e4567-e89b-12d3-a456-426655440000', '::1']]));
  item('types', await run(c, 'SELECT * FROM types'));
}

async function batches(c) {
  await run(c, 'CREATE TABLE batch (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20))');
  item('batch', await run(c, 'INSERT INTO batch (v) VALUES ?', [Array.from({ length: 1000 }, (_, i) => [`row ${i}`])]));
  await call(c, 'beginTransaction');
  await run(c, 'DELETE FROM batch WHERE id > 10');
  await call(c, 'rollback');
  item('batch', await run(c, 'SELECT COUNT(*), MAX(id) FROM batch'));
  item('several statements', await run(c, "SELECT 1; INSERT INTO batch (v) VALUES ('multi'); SELECT COUNT(*) FROM batch"));
  await run(c, 'CREATE PROCEDURE two(IN a INT, OUT b INT) BEGIN SELECT a; SET b = a + 1; SELECT COUNT(*) FROM batch; END');
  item('procedure', await run(c, 'CALL two(5, @b); SELECT @b'));
}

async function cancel(sql) {
  const [victim, killer] = [connect(), connect()];
  await call(victim, 'connect');
  const start = Date.now();
  let result;
  const running = run(victim, sql).then((text) => { result = text; });
  while (result === undefined) {
    await run(killer, `KILL QUERY ${victim.threadId}`);
    await Promise.race([running, pause(50)]);
  }
  item('cancel', `${result} ${Date.now() - start < 3000 ? 'at once' : 'late'}`);
  victim.end();
  killer.end();
}

async function ping(c) {
  await run(c, 'SET wait_timeout = 1');
  await run(c, "SELECT GET_LOCK(DATABASE(), 0)");
  for (let i = 0; i < 8; i++) {
    await pause(250);
    const answer = await call(c, 'ping');
    if (answer !== 'good') item('ping', answer);
  }
  item('ping keeps the session', await run(c, "SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID() AS held"));
  c.destroy();
}

/** The pool pings at each checkout; a new login resets the session. */
async function pool() {
  const pool = mysql.createPool({ ...login, connectionLimit: 1 });
  for (let i = 0; i < 3; i++) {
    const c = await new Promise((done, fail) => pool.getConnection((error, c) => (error ? fail(error) : done(c))));
    await call(c, 'changeUser', {});
    item('pool', await run(c, 'SELECT @a, @@time_zone, @@sql_mode, @@in_transaction, COUNT(*) FROM batch') + await run(c, 'SELECT * FROM t'));
    for (const sql of ["SET @a = 1, time_zone = '+01:00', sql_mode = ''", 'CREATE TEMPORARY TABLE t (x INT)', 'BEGIN', 'DELETE FROM batch']) await run(c, sql);
    c.release();
  }
  pool.end();
}

const lost = (result) => (/PROTOCOL_CONNECTION_LOST|ECONNRESET|EPIPE|PROTOCOL_ENQUEUE_AFTER/.test(result) ? 'lost' : result);

async function change(name) {
  const [c, idle, busy] = [connect(), connect(), connect()];
  let writer = connect();
  await run(c, 'CREATE OR REPLACE TABLE w (id INT PRIMARY KEY, server INT)');
  await run(c, 'INSERT INTO w VALUES (0, @@server_id)');
  await run(idle, 'SET STATEMENT sql_select_limit=2 FOR SELECT id FROM batch');
  await run(idle, "SET time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'");
  await run(busy, 'BEGIN');
  await run(busy, "UPDATE batch SET v = 'never' WHERE id = 5");
  console.log(`ready for ${name}`);
  let number = 0;
  while (await run(c, 'SELECT COUNT(DISTINCT server) AS n FROM w') !== '[{"n":2}]') {
    number++;
    let result = await run(writer, 'INSERT INTO w VALUES (?, @@server_id)', [number]);
    while (lost(result) === 'lost') {
      writer = connect();
      // It may have been written.
      result = await run(writer, 'INSERT IGNORE INTO w VALUES (?, @@server_id)', [number]);
    }
    if (result.startsWith('error')) item(`${name}, write`, result);
    await pause(100);
  }
  item(`${name}, writes`, (await run(writer, 'SELECT COUNT(*) - 1 = ? AS n FROM w FOR UPDATE', [number])).replace(/\D/g, ''));
  const state = await run(idle, 'SELECT CONCAT_WS(\' \', COUNT(*), @@time_zone, @@sql_mode) AS s FROM (SELECT "id" FROM batch WHERE "id" < 6) AS b');
  item(`${name}, idle session`, state.startsWith('[') ? JSON.parse(state)[0].s : state);
  item(`${name}, open transaction`, lost(await run(busy, 'COMMIT')));
  for (const connection of [c, idle, busy, writer]) connection.destroy();
}

async function main() {
  const special = connect({ flags: '+FOUND_ROWS' });
  item('options', await run(special, 'SET time_zone = \'+03:00\', sql_mode = \'ANSI_QUOTES\'; SELECT "a", @@time_zone, @@collation_connection FROM (SELECT 1 AS a) AS t'));
  special.end();
  await statements();
  const c = connect();
  await types(c);
  await batches(c);
  item('large parameter', await run(c, 'SELECT LENGTH(?) AS length', [Buffer.alloc(20000000)]));
  item('large result', (await run(c, "SELECT REPEAT('x', 20000000) AS x")).length);
  item('timeout', await run(c, { sql: 'SELECT SLEEP(4)', timeout: 100 }));
  c.destroy();
  await cancel('SELECT SLEEP(4) FROM seq_1_to_2');
  await cancel('UPDATE batch SET v = SLEEP(4) WHERE id = 1');
  await ping(connect());
  await pool();
  const changes = (env.CHANGES || '').split(' ').filter(Boolean);
  if (changes.length) {
    const encrypted = connect({ ssl: { rejectUnauthorized: false } });
    item('with TLS', await run(encrypted, "SELECT 'yes' AS x") === '[{"x":"yes"}]' ? 'yes' : 'no');
    encrypted.end();
  }
  for (const name of changes) await change(name);
}

async function pooled(count) {
  const connections = [connect(), connect()];
  for (let id = 0; id < count; id++) {
    await run(connections[id % 2], 'INSERT INTO pooled VALUES (?)', [id]);
    item('pooled', await run(connections[1 - id % 2], "SELECT IF(COUNT(*), 'found', 'missed') AS x FROM pooled WHERE id = ?", [id]));
  }
  for (const c of connections) c.end();
}

if (env.POOLED) pooled(Number(env.POOLED));
else main();
