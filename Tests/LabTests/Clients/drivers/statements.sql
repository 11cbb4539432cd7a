-- One statement a line; an empty line begins a new session. Drivers and frameworks send most of these by themselves.
-- Each session begins with a write. So its reads see what the sessions before it have written, at a follower, too.

CREATE TABLE seen (id INT AUTO_INCREMENT PRIMARY KEY)
CREATE TABLE s (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(10) UNIQUE, n INT NOT NULL DEFAULT 7)
INSERT INTO s (v) VALUES ('a'), ('b'), ('c'), ('d'), ('e')
SELECT LAST_INSERT_ID(), ROW_COUNT()
INSERT INTO s (v) VALUES ('a') ON DUPLICATE KEY UPDATE n = 8
INSERT INTO s (v, n) VALUES ('f', 9) RETURNING id, n
SELECT * FROM s ORDER BY id
UPDATE s SET n = n + 1 WHERE id > 3
SELECT ROW_COUNT()
SELECT SQL_CALC_FOUND_ROWS id FROM s LIMIT 2
SELECT FOUND_ROWS()

-- Settings of a single statement (Connector/J: setMaxRows, setQueryTimeout)
INSERT INTO seen VALUES (NULL)
SET STATEMENT sql_select_limit=2 FOR SELECT id FROM s
SELECT id FROM s

INSERT INTO seen VALUES (NULL)
SET STATEMENT max_statement_time=10 FOR SELECT COUNT(*) FROM s
SET STATEMENT foreign_key_checks=0, sql_select_limit=1 FOR UPDATE s SET n = 1 WHERE id = 1
SELECT (SELECT COUNT(*) FROM s) AS rows_there, @@foreign_key_checks, @@max_statement_time, @@sql_select_limit
SELECT id FROM s
SET STATEMENT max_statement_time=0.05 FOR SELECT SLEEP(5) FROM seq_1_to_2
SELECT id FROM s ORDER BY id

-- The first statements of Rails, Django, Laravel, Rust's sqlx, Connector/J and Hibernate
INSERT INTO seen VALUES (NULL)
SET @@SESSION.sql_mode = CONCAT(@@sql_mode, ',STRICT_ALL_TABLES'), @@SESSION.sql_auto_is_null = 0, @@SESSION.wait_timeout = 2147483
SELECT @@sql_mode, @@sql_auto_is_null, @@wait_timeout
SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED
SELECT @@tx_isolation

INSERT INTO seen VALUES (NULL)
set names 'utf8mb4' collate 'utf8mb4_unicode_ci'
SELECT @@character_set_client, @@character_set_results, @@collation_connection, 'ü' = 'U' AS same
set session sql_mode='ONLY_FULL_GROUP_BY,STRICT_TRANS_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE'
SELECT v, n FROM s GROUP BY v

INSERT INTO seen VALUES (NULL)
SET sql_mode=(SELECT CONCAT(@@sql_mode, ',PIPES_AS_CONCAT,NO_ENGINE_SUBSTITUTION')), time_zone='+00:00', NAMES utf8mb4 COLLATE utf8mb4_unicode_ci
SELECT 'a' || v FROM s WHERE id = 1
SELECT @@sql_mode, @@time_zone, FROM_UNIXTIME(0)

INSERT INTO seen VALUES (NULL)
set autocommit=1, session_track_schema=1, session_track_system_variables='auto_increment_increment', sql_mode='ANSI_QUOTES'
SELECT "id" FROM s WHERE id = 2
SET time_zone = '+05:00'
SELECT FROM_UNIXTIME(0) FROM s WHERE id = 2
SET sql_mode = DEFAULT, time_zone = DEFAULT
SELECT "id", FROM_UNIXTIME(0) = '1970-01-01 05:00:00' FROM s WHERE id = 2

INSERT INTO seen VALUES (NULL)
SET SESSION TRANSACTION READ ONLY
INSERT INTO s (v) VALUES ('never')
SELECT (SELECT COUNT(*) FROM s) AS rows_there, @@tx_read_only
SET SESSION TRANSACTION READ WRITE
SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ
DO 1

INSERT INTO seen VALUES (NULL)
SET NAMES utf8mb4
SET character_set_client = latin1
SELECT LENGTH('é'), @@character_set_client, @@character_set_connection
SET NAMES utf8mb4
SELECT LENGTH('é'), @@character_set_client, @@character_set_connection
SET foreign_key_checks = 0, unique_checks = 0, group_concat_max_len = 4
SELECT GROUP_CONCAT(v ORDER BY id), @@foreign_key_checks, @@unique_checks FROM s
SET foreign_key_checks = 1, unique_checks = 1, group_concat_max_len = DEFAULT
SELECT GROUP_CONCAT(v ORDER BY id), @@foreign_key_checks, @@unique_checks FROM s

-- Transactions
INSERT INTO seen VALUES (NULL)
SET autocommit = 0
SELECT COUNT(*) FROM s
INSERT INTO s (v) VALUES ('gone')
SELECT COUNT(*) FROM s
ROLLBACK
SELECT COUNT(*) FROM s
INSERT INTO s (v) VALUES ('kept')
COMMIT
SELECT COUNT(*) FROM s
SELECT v FROM s WHERE id = 1 FOR UPDATE
ROLLBACK
SET autocommit = 1
START TRANSACTION READ ONLY
SELECT COUNT(*) FROM s
DELETE FROM s
COMMIT
START TRANSACTION WITH CONSISTENT SNAPSHOT
SAVEPOINT one
DELETE FROM s WHERE v = 'kept'
ROLLBACK TO one
SELECT COUNT(*) FROM s
COMMIT
SET TRANSACTION ISOLATION LEVEL SERIALIZABLE
BEGIN
SELECT COUNT(*) FROM s
COMMIT AND CHAIN
INSERT INTO s (v) VALUES ('gone')
ROLLBACK
SELECT @@in_transaction, (SELECT COUNT(*) FROM s) AS rows_there

-- What lives in one server only
INSERT INTO seen VALUES (NULL)
SET @a = 5, @b := 'é'
SELECT @a + 1, @b, v FROM s WHERE id = 1
SELECT COUNT(*) INTO @count FROM s
SELECT @count
SELECT @row := @row + 1 AS r, v FROM s, (SELECT @row := 0) AS start ORDER BY v LIMIT 3
SELECT @row

INSERT INTO seen VALUES (NULL)
CREATE TEMPORARY TABLE t (x INT)
INSERT INTO t VALUES (1), (2)
SELECT SUM(x) FROM t

INSERT INTO seen VALUES (NULL)
EXECUTE IMMEDIATE 'CREATE TEMPORARY TABLE u AS SELECT 6 AS x'
SELECT x FROM u
DROP TEMPORARY TABLE u
SELECT x FROM u

INSERT INTO seen VALUES (NULL)
PREPARE p FROM 'SELECT v FROM s WHERE id = ?'
EXECUTE p USING 2
DEALLOCATE PREPARE p
EXECUTE p USING 2

INSERT INTO seen VALUES (NULL)
SELECT GET_LOCK(DATABASE(), 0) IS NOT NULL
SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID()
SELECT RELEASE_ALL_LOCKS() > 0

INSERT INTO seen VALUES (NULL)
SET SESSION max_error_count = 3
SET timestamp = 86400
SELECT UNIX_TIMESTAMP(), @@max_error_count
SET timestamp = DEFAULT
SELECT UNIX_TIMESTAMP() > 86400

INSERT INTO seen VALUES (NULL)
LOCK TABLES s READ
INSERT INTO s (v) VALUES ('never')
SELECT COUNT(*) FROM s
UNLOCK TABLES

-- MySQL Connector/J, and Connector/NET
INSERT INTO seen VALUES (NULL)
/* mysql-connector-java-8.0.33 */SELECT  @@session.auto_increment_increment AS auto_increment_increment, @@character_set_client AS character_set_client, @@max_allowed_packet AS max_allowed_packet, @@sql_mode AS sql_mode
SET character_set_results = NULL
SELECT 'é' AS v, @@character_set_results IS NULL AS any_set
SET SQL_SELECT_LIMIT=2
SELECT id FROM s
SET SQL_SELECT_LIMIT=DEFAULT
SELECT id FROM s
set session transaction read only
set autocommit=0
SELECT COUNT(*) FROM s
commit
set session transaction read write
INSERT INTO s (v) VALUES ('spring')
rollback
SET autocommit=1
SELECT COUNT(*) FROM s
SET NAMES utf8mb4;
SELECT VERSION() IS NOT NULL, CONNECTION_ID() > 0;

-- Settings that other statements change
INSERT INTO seen VALUES (NULL)
EXECUTE IMMEDIATE "SET sql_mode = 'ANSI_QUOTES'"
SELECT "id" FROM s WHERE id = 1
BEGIN NOT ATOMIC SET SESSION time_zone = '+02:00'; END
SELECT FROM_UNIXTIME(0) FROM s WHERE id = 1
CREATE PROCEDURE settle() BEGIN SET SESSION group_concat_max_len = 4, sql_select_limit = 3; END
CALL settle()
SELECT GROUP_CONCAT(v ORDER BY id) FROM s
SELECT id FROM s

INSERT INTO seen VALUES (NULL)
SET STATEMENT time_zone = '+02:00' FOR CALL settle()
SELECT FROM_UNIXTIME(0) = '1970-01-01 02:00:00', @@sql_select_limit FROM s WHERE id = 1
SELECT id FROM s

INSERT INTO seen VALUES (NULL)
USE information_schema
SELECT DATABASE(), COUNT(*) > 0 FROM TABLES

INSERT INTO seen VALUES (NULL)
SET sql_safe_updates = 1
UPDATE s SET n = 1
SET NAMES latin1
SELECT HEX('é') FROM s WHERE id = 1
SET collation_connection = latin1_bin
SELECT 'a' = 'A' FROM s WHERE id = 1

-- Values that the server keeps for the session
INSERT INTO seen VALUES (NULL)
INSERT INTO s (v) VALUES ('x'), ('y')
SELECT @@identity, @@last_insert_id, LAST_INSERT_ID()
DELETE FROM s WHERE v IN ('x', 'y')
SELECT LAST_INSERT_ID(5), LAST_INSERT_ID()
SELECT LAST_INSERT_ID()
CREATE SEQUENCE q START WITH 100
SELECT NEXT VALUE FOR q
SELECT LASTVAL(q)
CREATE FUNCTION written(t VARCHAR(10)) RETURNS INT BEGIN INSERT INTO s (v) VALUES (t); RETURN LAST_INSERT_ID(); END
SELECT written('by f') > 0
SELECT COUNT(*) FROM s WHERE v = 'by f'
CREATE VIEW writing AS SELECT written('by view') > 0 AS x
SELECT * FROM writing
SELECT COUNT(*) FROM s WHERE v LIKE 'by %'
DELETE FROM s WHERE v LIKE 'by %'
HANDLER s OPEN
HANDLER s READ FIRST
HANDLER s CLOSE
ALTER TABLE s ADD COLUMN later INT DEFAULT 3
SELECT later FROM s WHERE id = 1
ALTER TABLE s DROP COLUMN later
SELECT * FROM s WHERE id = 1

-- Errors and warnings
INSERT INTO seen VALUES (NULL)
INSERT INTO s (v) VALUES ('a')
SHOW WARNINGS
SELECT * FROM nope
SELEC 1
INSERT INTO s (nope) VALUES (1)
INSERT INTO s (v) VALUES ('longer than ten')
CALL nope()
DROP TABLE nope
DROP TABLE IF EXISTS nope
SHOW WARNINGS
USE nowhere
SELECT CAST('1x' AS SIGNED), 1 / 0
SHOW WARNINGS
SHOW COUNT(*) WARNINGS
SET sql_mode = ''
INSERT INTO s (v) VALUES ('longer than ten')
SHOW WARNINGS
SELECT v FROM s ORDER BY id DESC LIMIT 1
SET sql_mode = DEFAULT
SIGNAL SQLSTATE '45123' SET MESSAGE_TEXT = 'ours'
SET nope = 1
KILL 4000000000

-- Descriptions
INSERT INTO seen VALUES (NULL)
SHOW TABLES
SHOW COLUMNS FROM s
DESCRIBE s v
EXPLAIN SELECT v FROM s WHERE id = 1
SHOW VARIABLES LIKE 'sql_mode'
SELECT DATABASE(), CURRENT_USER(), VERSION() IS NOT NULL
CHECKSUM TABLE s
SELECT COLUMN_NAME, COLUMN_TYPE FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = 's' ORDER BY 1
