# Perl's DBD::mysql and DBD::MariaDB, with server-side prepared statements.
#
# variants: mysql MariaDB
# needs: perl -MDBD::$VARIANT -e1
# run: perl "$FILE" "$VARIANT"
use strict; use warnings; use DBI; use Time::HiRes qw(time usleep);
$| = 1;
my $driver = shift;
my $p = lc $driver;

sub connect_with {
    my ($options, %more) = @_;
    DBI->connect("DBI:$driver:database=$ENV{DB_NAME};host=$ENV{HOST};port=$ENV{PORT};${p}_server_prepare=1;$options",
        $ENV{DB_USER}, $ENV{DB_PASSWORD}, {RaiseError => 0, PrintError => 0, %more}) or die "connect: $DBI::errstr\n";
}
sub item { my ($what, $result) = @_; print "$what: $result\n"; }
sub failure { my $h = shift; 'error ' . $h->err . ' ' . $h->state . ' ' . $h->errstr }

# Rows, or what was changed, or the error; of all results.
sub run {
    my ($d, $sql, @values) = @_;
    my $s = $d->prepare($sql) or return failure($d);
    $s->execute(@values) or return failure($s);
    my @out;
    do {
        push @out, $s->{NUM_OF_FIELDS}
            ? join(' | ', "@{$s->{NAME}}", map { join ' ', map { $_ // 'NULL' } @$_ } @{$s->fetchall_arrayref})
            : $s->rows . ' changed, id ' . ($s->{"${p}_insertid"} // '');
    } while ($s->more_results);
    # 2054: prepared statements have one result with this driver.
    push @out, failure($s) if $s->err && $s->err != 2054;
    return join '; ', @out;
}

if ($ENV{POOLED}) {
    my @pool = (connect_with(''), connect_with(''));
    for my $id (1 .. $ENV{POOLED}) {
        run($pool[$id % 2], "INSERT INTO pooled VALUES (?)", $id);
        item('pooled', run($pool[1 - $id % 2], "SELECT IF(COUNT(*), 'found', 'missed') AS x FROM pooled WHERE id = ?", $id));
    }
    exit;
}

item('options', run(connect_with("${p}_init_command=SET sql_mode='ANSI_QUOTES'"), 'SELECT "a", @@sql_mode, @@collation_connection FROM (SELECT 1 AS a) AS t'));
my $d = connect_with('');
open my $file, '<', $ENV{STATEMENTS} or die;
while (my $sql = <$file>) {
    chomp $sql;
    if ($sql eq '') { $d->disconnect; $d = connect_with('') } elsif ($sql !~ /^--/) { item($sql, run($d, $sql)) }
}

run($d, "CREATE TABLE types (id BIGINT UNSIGNED PRIMARY KEY, b BIT(9), t TINYINT, y YEAR, d DECIMAL(30,10), f FLOAT, g DOUBLE, day DATE,
    at DATETIME(6), h TIME, v VARCHAR(50), x VARBINARY(50), e ENUM('a','b'), s SET('x','y'), j JSON, l LONGTEXT, z BLOB, u UUID, i INET6)");
item('types', run($d, 'INSERT INTO types VALUES (?' . ',?' x 18 . ')', '18446744073709551615', "\1\1", -128, 2026, '12345678901234567890.0123456789', 1.5,
    1e-300, '2026-02-28', '2026-02-28 23:59:59.999999', '-30:00:00', "e\\'\"", "\0'\\", 'b', 'x,y', '{"a": 1}', 'long ' x 100, "\0\1",
    '123e4567-e89b-12d3-a456-426655440000', '::1'));
item('types', run($d, 'SELECT * FROM types WHERE id > ?', 5));

run($d, 'CREATE TABLE batch (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20))');
$d->{AutoCommit} = 0;
my $s = $d->prepare('INSERT INTO batch (v) VALUES (?)');
my $count = $s->execute_array({ArrayTupleStatus => \my @status}, [map { "row $_" } 1 .. 300]);
item('batch', "$count " . $d->last_insert_id(undef, undef, undef, undef));
$d->commit;
run($d, 'DELETE FROM batch');
$d->rollback;
$d->{AutoCommit} = 1;
item('batch', run($d, 'SELECT (SELECT COUNT(*) FROM batch) AS rows_there, @@autocommit'));
run($d, 'CREATE PROCEDURE two(IN a INT, OUT b INT) BEGIN SELECT a; SET b = a + 1; SELECT COUNT(*) FROM batch; END');
my $text = connect_with("${p}_server_prepare=0;${p}_multi_statements=1");
item('procedure', run($text, 'CALL two(5, @b)') . run($text, 'SELECT @b'));
item('several statements', run($text, "SELECT 1; INSERT INTO batch (v) VALUES ('multi'); SELECT COUNT(*) FROM batch"));
item('large parameter', run($d, 'SELECT LENGTH(?) AS length', 'x' x 20_000_000));
$d->{LongReadLen} = 30_000_000;
item('large result', length(($d->selectrow_array("SELECT REPEAT('x', 20000000)"))[0] // failure($d)));

sub cancel {
    my $sql = shift;
    my ($victim, $killer, $start) = (connect_with("${p}_server_prepare=0"), connect_with(''), time);
    my $s = $victim->prepare($sql, {$driver eq 'mysql' ? 'async' : 'mariadb_async' => 1});
    $s->execute;
    my ($ready, $result) = ("${p}_async_ready", "${p}_async_result");
    until ($s->$ready) { $killer->do('KILL QUERY ' . $victim->{"${p}_thread_id"}); usleep(50_000) }
    $s->$result;
    item('cancel', ($s->err ? failure($s) : 'ran on') . (time - $start < 3 ? ' at once' : ' late'));
}
cancel('SELECT SLEEP(4) FROM seq_1_to_2');
cancel('UPDATE batch SET v = SLEEP(4) WHERE id = 1');

$d = connect_with('');
run($d, 'SET wait_timeout = 1');
run($d, "SELECT GET_LOCK(DATABASE(), 0)");
for (1 .. 8) { usleep(250_000); item('ping', 'false') unless $d->ping }
item('ping keeps the session', run($d, "SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID() AS held"));

sub lost { my $result = shift; $result =~ /^error (2006|2013|2055) / ? 'lost' : $result }
my @changes = split ' ', $ENV{CHANGES} // '';
item('with TLS', (connect_with("${p}_ssl=1;${p}_ssl_optional=1")->selectrow_array("SELECT 'yes'"))[0]) if @changes;
for my $change (@changes) {
    my ($d, $idle, $busy, $writer) = map { connect_with('') } 1 .. 4;
    run($d, 'CREATE OR REPLACE TABLE w (id INT PRIMARY KEY, server INT)');
    run($d, 'INSERT INTO w VALUES (0, @@server_id)');
    run($idle, 'SET STATEMENT sql_select_limit=2 FOR SELECT id FROM batch');
    run($idle, "SET time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'");
    $busy->{AutoCommit} = 0;
    run($busy, "UPDATE batch SET v = 'never' WHERE id = 5");
    print "ready for $change\n";
    my $number = 0;
    while (($d->selectrow_array('SELECT COUNT(DISTINCT server) FROM w'))[0] != 2) {
        $number++;
        my $result = run($writer, "INSERT INTO w VALUES ($number, \@\@server_id)");
        while (lost($result) eq 'lost') {
            $writer = connect_with('');
            # It may have been written.
            $result = run($writer, "INSERT IGNORE INTO w VALUES ($number, \@\@server_id)");
        }
        item("$change, write", $result) if $result =~ /^error/;
        usleep(100_000);
    }
    item("$change, writes", ($writer->selectrow_array("SELECT COUNT(*) - 1 = $number FROM w FOR UPDATE"))[0]);
    my @row = $idle->selectrow_array('SELECT COUNT(*), @@time_zone, @@sql_mode FROM (SELECT "id" FROM batch WHERE "id" < 6) AS b');
    item("$change, idle session", @row ? "@row" : failure($idle));
    item("$change, open transaction", $busy->commit ? 'committed' : lost(failure($busy)));
}
