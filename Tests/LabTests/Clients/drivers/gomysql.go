// Go's database/sql with go-sql-driver, with parameters in the text and with server-side prepared statements.
//
// variants: true false
// needs: [ -e /usr/share/gocode/src/github.com/go-sql-driver/mysql ] && command -v go
// build: [ -e "$BUILD/go" ] || GOPATH=/usr/share/gocode GO111MODULE=off GOFLAGS= GOCACHE="$BUILD/cache" go build -o "$BUILD/go" "$FILE"
// run: "$BUILD/go" "$VARIANT"
package main

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
)

var ctx = context.Background()

type querier interface {
	QueryContext(context.Context, string, ...interface{}) (*sql.Rows, error)
	ExecContext(context.Context, string, ...interface{}) (sql.Result, error)
}

func item(what string, result interface{}) { fmt.Printf("%s: %v\n", what, result) }

// A pool of connections, as Go programs have it.
func open(options string) *sql.DB {
	e := os.Getenv
	pool, err := sql.Open("mysql", fmt.Sprintf("%s:%s@tcp(%s:%s)/%s?parseTime=true&multiStatements=true&interpolateParams=%s&%s",
		e("DB_USER"), e("DB_PASSWORD"), e("HOST"), e("PORT"), e("DB_NAME"), os.Args[1], options))
	if err != nil {
		panic(err)
	}
	return pool
}

func connect(options string) *sql.Conn {
	c, err := open(options).Conn(ctx)
	if err != nil {
		panic(err)
	}
	return c
}

func run(c querier, text string, values ...interface{}) string {
	verb := strings.ToUpper(strings.SplitN(text, " ", 2)[0])
	if strings.Contains("INSERT UPDATE DELETE SET DO CREATE DROP", verb) && !strings.Contains(text, "RETURNING") && !strings.Contains(text, "FOR SELECT") {
		r, err := c.ExecContext(ctx, text, values...)
		if err != nil {
			return "error " + err.Error()
		}
		changed, _ := r.RowsAffected()
		id, _ := r.LastInsertId()
		return fmt.Sprint(changed, " changed, id ", id)
	}
	rows, err := c.QueryContext(ctx, text, values...)
	if err != nil {
		return "error " + err.Error()
	}
	defer rows.Close()
	out := ""
	for {
		columns, _ := rows.Columns()
		out += strings.Join(columns, " ")
		for rows.Next() {
			row, pointers := make([]interface{}, len(columns)), make([]interface{}, len(columns))
			for i := range row {
				pointers[i] = &row[i]
			}
			if err := rows.Scan(pointers...); err != nil {
				return out + " error " + err.Error()
			}
			out += " |"
			for _, value := range row {
				if bytes, ok := value.([]byte); ok {
					value = string(bytes)
				}
				out += fmt.Sprintf(" %T %v", value, value)
			}
		}
		if !rows.NextResultSet() {
			break
		}
		out += "; "
	}
	if rows.Err() != nil {
		out += " error " + rows.Err().Error()
	}
	return out
}

func statements() {
	file, err := os.Open(os.Getenv("STATEMENTS"))
	if err != nil {
		panic(err)
	}
	c := connect("")
	for lines := bufio.NewScanner(file); lines.Scan(); {
		if text := lines.Text(); text == "" {
			c.Close()
			c = connect("")
		} else if !strings.HasPrefix(text, "--") {
			item(text, run(c, text))
		}
	}
}

func types(c querier) {
	run(c, "CREATE TABLE types (id BIGINT UNSIGNED PRIMARY KEY, b BIT(9), t TINYINT, y YEAR, d DECIMAL(30,10), f FLOAT, g DOUBLE, day DATE,"+
		" at DATETIME(6), h TIME, v VARCHAR(50), x VARBINARY(50), e ENUM('a','b'), s SET('x','y'), j JSON, l LONGTEXT, z BLOB, u UUID, i INET6)")
	item("types", run(c, "INSERT INTO types VALUES (?"+strings.Repeat(",?", 18)+")", uint64(1<<64-1), []byte{1, 1}, -128, 2026,
		"12345678901234567890.0123456789", 1.5, 1e-300, "2026-02-28", time.Date(2026, 2, 28, 23, 59, 59, 999999000, time.UTC), "-30:00:00",
		"é😀\\'\"", []byte{0, 39, 92, 255}, "b", "x,y", `{"a": 1}`, strings.Repeat("long ", 100), []byte{0, 255},
		"123e4567-e89b-12d3-a456-426655440000", "::1"))
	item("types", run(c, "SELECT * FROM types WHERE id > ?", 5))
}

func transactions(pool *sql.DB) {
	run(pool, "CREATE TABLE batch (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20))")
	tx, _ := pool.BeginTx(ctx, nil)
	insert, _ := tx.Prepare("INSERT INTO batch (v) VALUES (?)")
	for i := 0; i < 300; i++ {
		insert.Exec(fmt.Sprint("row ", i))
	}
	item("batch", run(tx, "SELECT COUNT(*), MAX(id) FROM batch"))
	item("batch", tx.Commit())
	tx, _ = pool.BeginTx(ctx, &sql.TxOptions{ReadOnly: true, Isolation: sql.LevelReadCommitted})
	item("read-only", run(tx, "SELECT COUNT(*), @@tx_isolation FROM batch")+run(tx, "DELETE FROM batch"))
	tx.Rollback()
	item("pool", run(pool, "SELECT COUNT(*) FROM batch"))
	run(pool, "CREATE PROCEDURE two(IN a INT) BEGIN SELECT a; SELECT COUNT(*) FROM batch; END")
	item("procedure", run(pool, "CALL two(5)"))
	if os.Args[1] == "true" {
		item("several statements", run(pool, "SELECT 1; INSERT INTO batch (v) VALUES (?); SELECT COUNT(*) FROM batch", "multi"))
	}
}

// The driver closes the connection. The server must notice it.
func cancel(pool *sql.DB, text string) {
	limited, end := context.WithTimeout(ctx, 300*time.Millisecond)
	defer end()
	start := time.Now()
	_, err := pool.ExecContext(limited, text)
	item("cancel", fmt.Sprint(err, time.Since(start) < 3*time.Second, run(pool, "SELECT 1")))
}

func ping(c *sql.Conn) {
	run(c, "SET wait_timeout = 1")
	run(c, "SELECT GET_LOCK(DATABASE(), 0)")
	for i := 0; i < 8; i++ {
		time.Sleep(250 * time.Millisecond)
		if err := c.PingContext(ctx); err != nil {
			item("ping", err)
		}
	}
	item("ping keeps the session", run(c, "SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID()"))
}

func isLost(text string) bool {
	for _, sign := range []string{mysql.ErrInvalidConn.Error(), "bad connection", "connection is already closed", "broken pipe", "reset by peer"} {
		if strings.Contains(text, sign) {
			return true
		}
	}
	return false
}

func change(name string) {
	idle, busy, pool := connect(""), connect(""), open("")
	run(pool, "CREATE OR REPLACE TABLE w (id INT PRIMARY KEY, server INT)")
	run(pool, "INSERT INTO w VALUES (0, @@server_id)")
	run(idle, "SET STATEMENT sql_select_limit=2 FOR SELECT id FROM batch")
	run(idle, "SET time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'")
	tx, _ := busy.BeginTx(ctx, nil)
	run(tx, "UPDATE batch SET v = 'never' WHERE id = 5")
	fmt.Println("ready for " + name)
	number := 0
	for servers := 0; servers < 2; time.Sleep(100 * time.Millisecond) {
		number++
		result := run(pool, "INSERT INTO w VALUES (?, @@server_id)", number)
		for isLost(result) {
			// It may have been written.
			result = run(pool, "INSERT IGNORE INTO w VALUES (?, @@server_id)", number)
		}
		if strings.HasPrefix(result, "error") {
			item(name+", write", result)
		}
		pool.QueryRow("SELECT COUNT(DISTINCT server) FROM w").Scan(&servers)
	}
	var all int
	var state string
	pool.QueryRow("SELECT COUNT(*) - 1 = ? FROM w FOR UPDATE", number).Scan(&all)
	item(name+", writes", all)
	err := idle.QueryRowContext(ctx, `SELECT CONCAT_WS(' ', COUNT(*), @@time_zone, @@sql_mode) FROM (SELECT "id" FROM batch WHERE "id" < 6) AS b`).Scan(&state)
	if err != nil {
		state = err.Error()
	}
	item(name+", idle session", state)
	if err = tx.Commit(); err != nil && (isLost(err.Error()) || errors.Is(err, sql.ErrConnDone)) {
		item(name+", open transaction", "lost")
	} else {
		item(name+", open transaction", err)
	}
}

func main() {
	mysql.SetLogger(quiet{})
	if count, err := strconv.Atoi(os.Getenv("POOLED")); err == nil {
		pool := []*sql.Conn{connect(""), connect("")}
		for id := 0; id < count; id++ {
			run(pool[id%2], "INSERT INTO pooled VALUES (?)", id)
			item("pooled", run(pool[1-id%2], "SELECT IF(COUNT(*), 'found', 'missed') AS x FROM pooled WHERE id = ?", id))
		}
		return
	}
	item("options", run(connect("charset=utf8mb4&time_zone="+url.QueryEscape("'+03:00'")+"&sql_mode=ANSI_QUOTES"),
		`SELECT "a", @@time_zone, @@sql_mode, @@collation_connection FROM (SELECT 1 AS a) AS t`))
	statements()
	pool := open("")
	types(pool)
	transactions(pool)
	item("large parameter", run(open("maxAllowedPacket=0"), "SELECT LENGTH(?) AS length", make([]byte, 20000000)))
	item("large result", len(run(pool, "SELECT REPEAT('x', 20000000) AS x")))
	cancel(pool, "DO SLEEP(4)")
	cancel(pool, "UPDATE batch SET v = SLEEP(4) WHERE id = 1")
	ping(connect(""))
	changes := strings.Fields(os.Getenv("CHANGES"))
	if len(changes) > 0 {
		item("with TLS", strings.Replace(run(open("tls=skip-verify"), "SELECT 'yes' AS x"), "x | string ", "", 1))
	}
	for _, name := range changes {
		change(name)
	}
}

type quiet struct{}

func (quiet) Print(...interface{}) {}
