/// Session settings for copying and comparing, which must not depend on a server's global settings.
package enum SessionDefaults {
    /// No limits on statements or idle time, UTC, and the plain SQL dialect. (Under `EMPTY_STRING_IS_NULL`, `sql_mode = ''`
    /// is an error.)
    package static let statement = """
        SET SESSION sql_mode = 0, time_zone = '+00:00', sql_quote_show_create = 1, \
        sql_select_limit = 18446744073709551615, sql_big_selects = 1, max_statement_time = 0, \
        wait_timeout = 2000000, idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0
        """
}
