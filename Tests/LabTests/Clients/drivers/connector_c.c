// MariaDB Connector/C: Debian's, and the one in the folder WOLFSCALE_CONNECTOR_C.
//
// variants: debian newer
// needs: [ "$VARIANT" = debian ] && command -v mariadb_config || [ -x "$WOLFSCALE_CONNECTOR_C/bin/mariadb_config" ]
// build: [ "$VARIANT" = debian ] && p=/usr || p=$WOLFSCALE_CONNECTOR_C; cc -w -o "$BUILD/$VARIANT" "$FILE" $($p/bin/mariadb_config --include --libs) -Wl,-rpath,$p/lib/mariadb:$p/lib -lpthread
// run: "$BUILD/$VARIANT"
#include <mysql.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static MYSQL *connect_with(const char *init_command) {
    MYSQL *c = mysql_init(NULL);
    if (init_command) mysql_options(c, MYSQL_INIT_COMMAND, init_command);
    mysql_options(c, MYSQL_SET_CHARSET_NAME, "utf8mb4");
    if (!mysql_real_connect(c, getenv("HOST"), getenv("DB_USER"), getenv("DB_PASSWORD"), getenv("DB_NAME"), atoi(getenv("PORT")), NULL,
            CLIENT_MULTI_STATEMENTS)) {
        printf("connect: error %u %s\n", mysql_errno(c), mysql_error(c));
        exit(1);
    }
    return c;
}

static int is_lost(MYSQL *c) { return mysql_errno(c) == 2006 || mysql_errno(c) == 2013 || mysql_errno(c) == 2055; }

// Prints the rows, or what was changed, or the error, of all results.
static void results(const char *what, MYSQL *c, int failed) {
    printf("%s:", what);
    while (1) {
        MYSQL_RES *r = failed ? NULL : mysql_store_result(c);
        if (r) {
            unsigned columns = mysql_num_fields(r);
            MYSQL_FIELD *fields = mysql_fetch_fields(r);
            for (unsigned i = 0; i < columns; i++) printf(" %s/%d/%u", fields[i].name, fields[i].type, fields[i].flags);
            for (MYSQL_ROW row; (row = mysql_fetch_row(r));) {
                printf(" |");
                for (unsigned i = 0; i < columns; i++) printf(" %s", row[i] ? row[i] : "NULL");
            }
            mysql_free_result(r);
        } else if (mysql_errno(c)) {
            printf(" error %u %s %s", mysql_errno(c), mysql_sqlstate(c), mysql_error(c));
        } else {
            printf(" %lld changed, id %llu", (long long)mysql_affected_rows(c), (unsigned long long)mysql_insert_id(c));
        }
        printf(", %u warnings", mysql_warning_count(c));
        if (failed || !mysql_more_results(c)) break;
        failed = mysql_next_result(c) > 0;
        printf(";");
    }
    printf("\n");
    fflush(stdout);
}

static void item(const char *what, MYSQL *c, const char *sql) { results(what, c, mysql_query(c, sql)); }

// Without output; the first column of the first row, which is a number.
static long run(MYSQL *c, const char *sql) {
    long value = -1;
    if (mysql_query(c, sql)) return -1;
    MYSQL_RES *r = mysql_store_result(c);
    if (!r) return 0;
    MYSQL_ROW row = mysql_fetch_row(r);
    if (row && row[0]) value = atol(row[0]);
    mysql_free_result(r);
    return value;
}

static void statements(void) {
    static char line[4096];
    FILE *file = fopen(getenv("STATEMENTS"), "r");
    MYSQL *c = connect_with(NULL);
    while (fgets(line, sizeof line, file)) {
        line[strcspn(line, "\n")] = 0;
        if (!*line) { mysql_close(c); c = connect_with(NULL); }
        else if (strncmp(line, "--", 2)) item(line, c, line);
    }
    fclose(file);
    mysql_close(c);
}

// A bulk insert of arrays, a read through a cursor, and a parameter in pieces.
static void prepared(MYSQL *c) {
    enum { count = 1000 };
    static int ids[count]; static char names[count][20]; static char *pointers[count]; static unsigned long lengths[count];
    for (int i = 0; i < count; i++) { ids[i] = i + 1; lengths[i] = sprintf(names[i], "row %d", i); pointers[i] = names[i]; }
    run(c, "CREATE TABLE batch (id INT PRIMARY KEY, v VARCHAR(20), b LONGBLOB)");
    MYSQL_STMT *s = mysql_stmt_init(c);
    const char *insert = "INSERT INTO batch (id, v) VALUES (?, ?)";
    MYSQL_BIND in[2] = {{.buffer_type = MYSQL_TYPE_LONG, .buffer = ids}, {.buffer_type = MYSQL_TYPE_STRING, .buffer = pointers, .length = lengths}};
    unsigned rows = count;
    mysql_stmt_prepare(s, insert, strlen(insert));
    mysql_stmt_attr_set(s, STMT_ATTR_ARRAY_SIZE, &rows);
    mysql_stmt_bind_param(s, in);
    mysql_stmt_execute(s);
    printf("batch: %s %lld\n", mysql_stmt_error(s), (long long)mysql_stmt_affected_rows(s));
    mysql_stmt_close(s);
    item("batch", c, "SELECT COUNT(*), MAX(v) FROM batch");

    s = mysql_stmt_init(c);
    unsigned long cursor = CURSOR_TYPE_READ_ONLY, prefetch = 7;
    mysql_stmt_attr_set(s, STMT_ATTR_CURSOR_TYPE, &cursor);
    mysql_stmt_attr_set(s, STMT_ATTR_PREFETCH_ROWS, &prefetch);
    const char *select = "SELECT id FROM batch WHERE id <= ? ORDER BY id";
    int id = 100, limit = 100, sum = 0;
    MYSQL_BIND bound = {.buffer_type = MYSQL_TYPE_LONG, .buffer = &limit}, out = {.buffer_type = MYSQL_TYPE_LONG, .buffer = &id};
    mysql_stmt_prepare(s, select, strlen(select));
    mysql_stmt_bind_param(s, &bound);
    mysql_stmt_execute(s);
    mysql_stmt_bind_result(s, &out);
    while (mysql_stmt_fetch(s) == 0) sum += id;
    printf("cursor: %s %d\n", mysql_stmt_error(s), sum);
    mysql_stmt_close(s);

    s = mysql_stmt_init(c);
    const char *update = "UPDATE batch SET b = ? WHERE id = 1";
    static char piece[500000];
    memset(piece, 'x', sizeof piece);
    MYSQL_BIND blob = {.buffer_type = MYSQL_TYPE_BLOB};
    mysql_stmt_prepare(s, update, strlen(update));
    mysql_stmt_bind_param(s, &blob);
    for (int i = 0; i < 4; i++) mysql_stmt_send_long_data(s, 0, piece, sizeof piece);
    mysql_stmt_execute(s);
    printf("long data: %s %lld\n", mysql_stmt_error(s), (long long)mysql_stmt_affected_rows(s));
    mysql_stmt_close(s);
    item("long data", c, "SELECT LENGTH(b) FROM batch WHERE id = 1");
}

static void large_packets(MYSQL *c) {
    size_t length = 20000000;
    char *sql = malloc(length + 50);
    strcpy(sql, "SELECT LENGTH('");
    size_t start = strlen(sql);
    memset(sql + start, 'x', length);
    strcpy(sql + start + length, "') AS l");
    results("large statement", c, mysql_real_query(c, sql, strlen(sql)));
    free(sql);
    mysql_query(c, "SELECT REPEAT('x', 20000000)");
    MYSQL_RES *r = mysql_use_result(c);
    if (r && mysql_fetch_row(r)) printf("large result: %lu\n", mysql_fetch_lengths(r)[0]);
    if (r) mysql_free_result(r);
}

struct query { MYSQL *c; const char *sql; volatile int done; int failed; };
static void *run_query(void *argument) {
    struct query *q = argument;
    q->failed = mysql_query(q->c, q->sql);
    q->done = 1;
    return NULL;
}

static void cancel(const char *sql) {
    MYSQL *killer = connect_with(NULL);
    struct query q = {connect_with(NULL), sql};
    time_t start = time(NULL);
    pthread_t thread;
    pthread_create(&thread, NULL, run_query, &q);
    while (!q.done) { mysql_kill(killer, mysql_thread_id(q.c)); usleep(50000); }
    pthread_join(thread, NULL);
    printf("mysql_kill: %s %s\n", is_lost(q.c) || mysql_errno(q.c) == 1317 ? "ended" : mysql_error(q.c), time(NULL) - start < 3 ? "at once" : "late");
    mysql_close(killer);
    mysql_close(q.c);
}

static void ping(MYSQL *c) {
    run(c, "SET wait_timeout = 1");
    run(c, "SELECT GET_LOCK(DATABASE(), 0)");
    for (int i = 0; i < 8; i++) { usleep(250000); if (mysql_ping(c)) printf("ping: %s\n", mysql_error(c)); }
    item("ping keeps the session", c, "SELECT IS_USED_LOCK(DATABASE()) = CONNECTION_ID() AS held");
}

static void reset(MYSQL *c, int by_login) {
    const char *before[] = {"SET @a = 1, time_zone = '+01:00', sql_mode = ''", "CREATE TEMPORARY TABLE t (x INT)", "BEGIN", "DELETE FROM batch"};
    for (int i = 0; i < 4; i++) run(c, before[i]);
    if (by_login) mysql_change_user(c, getenv("DB_USER"), getenv("DB_PASSWORD"), getenv("DB_NAME"));
    else mysql_reset_connection(c);
    item("reset", c, "SELECT @a, @@time_zone, @@sql_mode, @@in_transaction, COUNT(*) FROM batch");
    item("reset", c, "SELECT * FROM t");
}

// Newer ones then insist on knowing the server.
static void encrypted(void) {
    my_bool yes = 1, is_new = mysql_get_client_version() >= 30400;
    MYSQL *c = mysql_init(NULL);
    mysql_options(c, MYSQL_OPT_SSL_ENFORCE, &yes);
    mysql_options(c, MYSQL_OPT_SSL_VERIFY_SERVER_CERT, &is_new);
    int good = mysql_real_connect(c, getenv("HOST"), getenv("DB_USER"), getenv("DB_PASSWORD"), NULL, atoi(getenv("PORT")), NULL, 0) != NULL;
    printf("with TLS: %s\n", !good ? mysql_error(c) : mysql_get_ssl_cipher(c) ? "yes" : "no");
    mysql_close(c);
}

static void change(const char *name) {
    char sql[200];
    MYSQL *c = connect_with(NULL), *idle = connect_with(NULL), *busy = connect_with(NULL), *writer = connect_with(NULL);
    run(c, "CREATE OR REPLACE TABLE w (id INT PRIMARY KEY, server INT)");
    run(c, "INSERT INTO w VALUES (0, @@server_id)");
    run(idle, "SET STATEMENT sql_select_limit=2 FOR SELECT id FROM batch");
    run(idle, "SET time_zone = '+05:00', sql_mode = 'ANSI_QUOTES'");
    run(busy, "BEGIN");
    run(busy, "UPDATE batch SET v = 'never' WHERE id = 5");
    printf("ready for %s\n", name);
    fflush(stdout);
    int number = 0;
    while (run(c, "SELECT COUNT(DISTINCT server) FROM w") != 2) {
        sprintf(sql, "INSERT INTO w VALUES (%d, @@server_id)", ++number);
        int result = run(writer, sql);
        while (result < 0 && is_lost(writer)) {
            writer = connect_with(NULL);
            // It may have been written.
            sprintf(sql, "INSERT IGNORE INTO w VALUES (%d, @@server_id)", number);
            result = run(writer, sql);
        }
        if (result < 0) printf("%s, write: %s\n", name, mysql_error(writer));
        usleep(100000);
    }
    sprintf(sql, "SELECT COUNT(*) - 1 = %d FROM w FOR UPDATE", number);
    printf("%s, writes: %ld\n", name, run(writer, sql));
    mysql_query(idle, "SELECT CONCAT_WS(' ', COUNT(*), @@time_zone, @@sql_mode) FROM (SELECT \"id\" FROM batch WHERE \"id\" < 6) AS b");
    MYSQL_RES *r = mysql_store_result(idle);
    printf("%s, idle session: %s\n", name, r ? mysql_fetch_row(r)[0] : mysql_error(idle));
    mysql_query(busy, "COMMIT");
    printf("%s, open transaction: %s\n", name, is_lost(busy) ? "lost" : mysql_errno(busy) ? mysql_error(busy) : "committed");
    fflush(stdout);
}

static int pooled(int count) {
    MYSQL *pool[] = {connect_with(NULL), connect_with(NULL)};
    char sql[128];
    for (int id = 0; id < count; id++) {
        snprintf(sql, sizeof sql, "INSERT INTO pooled VALUES (%d)", id);
        run(pool[id % 2], sql);
        snprintf(sql, sizeof sql, "SELECT IF(COUNT(*), 'found', 'missed') AS x FROM pooled WHERE id = %d", id);
        item("pooled", pool[1 - id % 2], sql);
    }
    return 0;
}

int main(void) {
    setvbuf(stdout, NULL, _IOLBF, 0);
    if (getenv("POOLED")) return pooled(atoi(getenv("POOLED")));
    MYSQL *c = connect_with("SET sql_mode = 'ANSI_QUOTES', time_zone = '+03:00'");
    item("options", c, "SELECT \"a\", @@time_zone, @@sql_mode, @@collation_connection FROM (SELECT 1 AS a) AS t");
    statements();
    c = connect_with(NULL);
    prepared(c);
    item("several statements", c, "SELECT 1; INSERT INTO batch (id) VALUES (2000); SELECT COUNT(*) FROM batch; SELECT * FROM nope; SELECT 2");
    run(c, "CREATE PROCEDURE two(IN a INT, OUT b INT) BEGIN SELECT a; SET b = a + 1; SELECT COUNT(*) FROM batch; END");
    item("procedure", c, "CALL two(5, @b)");
    item("procedure", c, "SELECT @b");
    large_packets(c);
    cancel("SELECT SLEEP(4) FROM seq_1_to_2");
    cancel("UPDATE batch SET v = SLEEP(4) WHERE id = 1");
    ping(connect_with(NULL));
    for (int i = 0; i < 4; i++) reset(c, i % 2);
    char *changes = strdup(getenv("CHANGES") ? getenv("CHANGES") : "");
    if (*changes) encrypted();
    for (char *name = strtok(changes, " "); name; name = strtok(NULL, " ")) change(name);
    return 0;
}
