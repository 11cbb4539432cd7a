import MariaDBClient

/// Password validation plugins refuse a hashed password while `strict_password_validation` is on.
package enum PasswordValidation {
    /// The statements that run `statement` while that variable is off.
    ///
    /// One compound statement both clears and restores it, so a lost session cannot leave it off.
    package static func suspended(for statement: SQL) -> [SQL] {
        let restore: SQL = "IF was_strict THEN SET GLOBAL strict_password_validation = ON; END IF;"
        return [
            // The compound statement would not parse with sql_mode = ORACLE.
            "SET SESSION sql_mode = IF(@@sql_mode LIKE '%ORACLE%', 'STRICT_TRANS_TABLES', @@sql_mode)",
            """
            BEGIN NOT ATOMIC \
            DECLARE was_strict BOOL DEFAULT @@GLOBAL.strict_password_validation; \
            DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN \(restore) RESIGNAL; END; \
            SET GLOBAL strict_password_validation = OFF; \(statement); \(restore) \
            END
            """,
        ]
    }
}
