# Ruby's mysql2, which Rails uses.
#
# needs: ruby -e 'require "mysql2"'
# run: ruby "$FILE"
require 'mysql2'
$stdout.sync = true

def connect(options = {})
  Mysql2::Client.new({host: ENV['HOST'], port: ENV['PORT'].to_i, username: ENV['DB_USER'], password: ENV['DB_PASSWORD'],
    database: ENV['DB_NAME'], encoding: 'utf8mb4', flags: Mysql2::Client::MULTI_STATEMENTS}.merge(options))
end

def failure(e) = "error #{e.respond_to?(:error_number) && e.error_number} #{e.respond_to?(:sql_state) && e.sql_state} #{e.message}"

def run(c, sql, *values)
  result = values.empty? ? c.query(sql) : c.prepare(sql).execute(*values)
  out = []
  loop do
    out << (result ? [result.fields, result.map(&:values)].inspect : "#{c.affected_rows} changed, id #{c.last_id}")
    break unless c.more_results? && c.next_result
    result = c.store_result
  end
  out.join('; ')
rescue Mysql2::Error => e
  [out, failure(e)].flatten.compact.join('; ')
end

def item(what, result) = puts("#{what}: #{result}")

if ENV['POOLED']
  pool = [connect, connect]
  ENV['POOLED'].to_i.times do |id|
    ['BEGIN', "INSERT INTO pooled VALUES (#{id})", 'COMMIT'].each { |sql| run(pool[id % 2], sql) }
    item 'pooled', run(pool[1 - id % 2], "SELECT IF(COUNT(*), 'found', 'missed') AS x FROM pooled WHERE id = #{id}")
  end
  exit
end

item 'options', run(connect(init_command: "SET time_zone = '+03:00', sql_mode = 'ANSI_QUOTES'", read_timeout: 30, reconnect: true),
  'SELECT "a", @@time_zone, @@sql_mode, @@collation_connection FROM (SELECT 1 AS a) AS t')
c = connect
File.foreach(ENV['STATEMENTS'], chomp: true) do |sql|
  if sql.empty?
    c.close
    c = connect
  elsif !sql.start_with?('--')
    item sql, run(c, sql)
  end
end

run c, "CREATE TABLE types (id BIGINT UNSIGNED PRIMARY KEY, b BIT(9), t TINYINT, y YEAR, d DECIMAL(30,10), f FLOAT, g DOUBLE, day DATE,
  at DATETIME(6), h TIME, v VARCHAR(50), x VARBINARY(50), e ENUM('a','b'), s SET('x','y'), j JSON, l LONGTEXT, z BLOB, u UUID, i INET6)"
item 'types', run(c, "INSERT INTO types VALUES (?#{',?' * 18})", 2**64 - 1, "\x01\x01".b, -128, 2026, '12345678901234567890.0123456789', 1.5, 1e-300,
  Date.new(2026, 2, 28), Time.utc(2026, 2, 28, 23, 59, 59.5r), '12:30:00', "é😀\\'\"", "\x00'\\\xff".b, 'b', 'x,y', '{"a": 1}', 'long ' * 100,
  "\x00\xff".b, '123e4567-e89b-12d3-a456-426655440000', '::1')
item 'types', run(c, 'SELECT * FROM types')
item 'types', run(c, 'SELECT * FROM types WHERE id > ?', 5)

run c, 'CREATE TABLE batch (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20))'
insert = c.prepare('INSERT INTO batch (v) VALUES (?)')
c.query 'BEGIN'
300.times { |i| insert.execute("row #{i}") }
item 'batch', insert.last_id
c.query 'COMMIT'
item 'batch', run(c, 'SELECT COUNT(*), MAX(id) FROM batch')
item 'several statements', run(c, "SELECT 1; INSERT INTO batch (v) VALUES ('multi'); SELECT COUNT(*) FROM batch; SELECT * FROM nope; SELECT 2")
c = connect
run c, 'CREATE PROCEDURE two(IN a INT, OUT b INT) BEGIN SELECT a; SET b = a + 1; SELECT COUNT(*) FROM batch; END'
item 'procedure', run(c, 'CALL two(5, @b)')
item 'procedure', run(c, 'SELECT @b')
item 'stream', c.query('SELECT id FROM batch', stream: true, cache_rows: false).sum { |row| row['id'] }
item 'large parameter', run(c, 'SELECT LENGTH(?) AS length', 'x' * 20_000_000)
item 'large result', c.query("SELECT REPEAT('x', 20000000) AS x").first['x'].length

def cancel(sql)
  victim, killer, result = connect, connect, nil
  start = Time.now
  thread = Thread.new { result = run(victim, sql) }
  run(killer, "KILL QUERY #{victim.thread_id}") until thread.join(0.05)
  item 'cancel', "#{result} #{Time.now - start < 3 ? 'at once' : 'late'}"
end
cancel 'SELECT SLEEP(4) FROM seq_1_to_2'
cancel 'UPDATE batch SET v = SLEEP(4) WHERE id = 1'

c = connect
run c, 'SET wait_timeout = 1'
run c, "SELECT GET_LOCK(DATABASE(), 0)"
8.times { sleep 0.25; item 'ping', false unless c.ping }
item 'ping keeps the session', run(c, "SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID() AS held")

def lost(result) = result.match?(/\Aerror (2006|2013|2055) |closed MySQL connection/) ? 'lost' : result

changes = (ENV['CHANGES'] || '').split
item 'with TLS', connect(sslverify: false, sslcipher: 'DEFAULT').query("SELECT 'yes' AS x").first['x'] unless changes.empty?
changes.each do |change|
  c, idle, busy, writer = connect, connect, connect, connect
  run c, 'CREATE OR REPLACE TABLE w (id INT PRIMARY KEY, server INT)'
  run c, 'INSERT INTO w VALUES (0, @@server_id)'
  run idle, 'SET STATEMENT sql_select_limit=2 FOR SELECT id FROM batch'
  run idle, "SET time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'"
  run busy, 'BEGIN'
  run busy, "UPDATE batch SET v = 'never' WHERE id = 5"
  puts "ready for #{change}"
  number = 0
  until c.query('SELECT COUNT(DISTINCT server) AS n FROM w').first['n'] == 2
    number += 1
    result = run writer, "INSERT INTO w VALUES (#{number}, @@server_id)"
    while lost(result) == 'lost'
      writer = connect
      # It may have been written.
      result = run writer, "INSERT IGNORE INTO w VALUES (#{number}, @@server_id)"
    end
    item "#{change}, write", result if result.start_with?('error')
    sleep 0.1
  end
  item "#{change}, writes", writer.query("SELECT COUNT(*) - 1 = #{number} AS n FROM w FOR UPDATE").first['n']
  state = run(idle, %q{SELECT CONCAT_WS(' ', COUNT(*), @@time_zone, @@sql_mode) FROM (SELECT "id" FROM batch WHERE "id" < 6) AS b})
  item "#{change}, idle session", state[/\[\["([^"]*)"\]\]/, 1] || state
  item "#{change}, open transaction", lost(run(busy, 'COMMIT'))
end
