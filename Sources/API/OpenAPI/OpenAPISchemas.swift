enum OpenAPISchemas {
    /// The OpenAPI document's `components.schemas` object, as JSON text.
    static let json = "{\(problems),\(writes),\(queries),\(cluster),\(orphans)}"

    private static let problems = """
        "Problem": {"type":"object","description":"RFC 9457.","required":["type","title","status","detail"],"properties":{
            "type":{"type":"string","enum":[\(HTTPProblem.Kind.allCases.map { "\"\($0.urn)\"" }.joined(separator: ","))]},
            "title":{"type":"string"},"status":{"type":"integer"},
            "detail":{"type":"string","description":"What happened and what to do."},
            "errno":{"type":"integer","description":"MariaDB's error number."},"sqlstate":{"type":"string"},
            "id":{"$ref":"#/components/schemas/ID"},
            "gtid":{"type":"string","description":"With committed-locally: a position that includes the write."},
            "operation":{"type":"integer","description":"The zero-based index of the failed operation."},
            "retry_after_seconds":{"type":"integer"}}},
        "ID": {"type":["integer","string","null"],"description":"A row's key."},
        "Document": {"type":"object"}
        """

    private static let writes = """
        "Value": {"description":"A column value: null; true and false as 1 and 0; whole numbers and decimals exactly; numbers with an \
        exponent as DOUBLE; strings; {\\"base64\\": …} as bytes; other objects and arrays as JSON text.",
            "type":["null","boolean","number","string","object","array"]},
        "Insert": {"type":"object","additionalProperties":false,"required":["table","values"],"properties":{
            "table":{"type":"string","minLength":1,"examples":["users","shop.users"]},
            "values":{"type":"object","propertyNames":{"minLength":1},
            "additionalProperties":{"$ref":"#/components/schemas/Value"}}},
            "examples":[{"table":"users","values":{"name":"Alice"}}]},
        "Update": {"type":"object","additionalProperties":false,"required":["table","set","where_key"],"properties":{
            "table":{"type":"string","minLength":1},
            "set":{"type":"object","minProperties":1,"propertyNames":{"minLength":1},
            "additionalProperties":{"$ref":"#/components/schemas/Value"}},
            "where_key":{"type":"object","minProperties":1,"propertyNames":{"minLength":1},
            "additionalProperties":{"$ref":"#/components/schemas/Value"}}},
            "examples":[{"table":"users","set":{"name":"Bob"},"where_key":{"id":1}}]},
        "Delete": {"type":"object","additionalProperties":false,"required":["table","where_key"],"properties":{
            "table":{"type":"string","minLength":1},
            "where_key":{"type":"object","minProperties":1,"propertyNames":{"minLength":1},
            "additionalProperties":{"$ref":"#/components/schemas/Value"}}},
            "examples":[{"table":"users","where_key":{"id":1}}]},
        "DDL": {"type":"object","additionalProperties":false,"required":["ddl"],"properties":{"ddl":{"type":"string","minLength":1,
            "description":"One CREATE, ALTER, DROP, RENAME or TRUNCATE statement."}},
            "examples":[{"ddl":"ALTER TABLE users ADD COLUMN email VARCHAR(255)"}]},
        "Operation": {"type":"object","additionalProperties":false,"description":"One of insert, update, delete and sql.","oneOf":[
            {"required":["insert"]},{"required":["update"]},{"required":["delete"]},{"required":["sql"]}],"properties":{
            "insert":{"$ref":"#/components/schemas/Insert"},"update":{"$ref":"#/components/schemas/Update"},
            "delete":{"$ref":"#/components/schemas/Delete"},
            "sql":{"type":"string","minLength":1,"description":"One INSERT, REPLACE, UPDATE or DELETE with ? for values."},
            "params":{"type":"array","items":{"$ref":"#/components/schemas/Value"}},
            "expect_rows":{"type":"integer","minimum":0,
            "description":"Everything is rolled back, with 409, when another number of rows is affected."}}},
        "Transaction": {"type":"object","additionalProperties":false,"required":["operations"],"properties":{"operations":{"type":"array",
            "minItems":1,"maxItems":\(APITransactionStep.countMax),"items":{"$ref":"#/components/schemas/Operation"}}},
            "examples":[{"operations":[{"sql":"UPDATE accounts SET balance = balance - ? WHERE id = ? AND balance >= ?",
            "params":[5,1,5],"expect_rows":1},{"insert":{"table":"transfers","values":{"source":1,"amount":5}}}]}]},
        "WriteAnswer": {"type":"object","required":["lsn","gtid","id","affected_rows"],"properties":{
            "lsn":{"type":["integer","null"],"description":"The write's position in the replicated log; null on a bridge."},
            "gtid":{"$ref":"#/components/schemas/GTID"},"id":{"$ref":"#/components/schemas/ID"},
            "affected_rows":{"type":"integer"},"replayed":{"$ref":"#/components/schemas/Replayed"},
            "durability":{"$ref":"#/components/schemas/Durability"}}},
        "TransactionAnswer": {"type":"object","required":["lsn","gtid","results"],"properties":{
            "lsn":{"type":["integer","null"]},"gtid":{"$ref":"#/components/schemas/GTID"},
            "results":{"type":"array","items":{"type":"object","required":["affected_rows","id"],"properties":{
            "affected_rows":{"type":"integer"},"id":{"$ref":"#/components/schemas/ID"}}}},
            "replayed":{"$ref":"#/components/schemas/Replayed"},
            "durability":{"$ref":"#/components/schemas/Durability"}}},
        "Durability": {"type":"string","enum":["local","quorum","remote"],"description":"Where the write is stored: in \
        the primary site's Galera cluster, on a majority of a cluster's members, or at two sites of a bridge."},
        "DurabilityReport": {"type":"object","required":["confirmed"],"properties":{"confirmed":{"type":"boolean"},
            "reason":{"type":"string"}}},
        "Replayed": {"type":"boolean","const":true,"description":"An earlier request with this Idempotency-Key did the write. Then lsn is null, and gtid is \
        a position that includes it."},
        "Identifiers": {"type":"object","required":["ids"],"properties":{"ids":{"type":"array","items":{"type":["integer","string"]}}}}
        """

    private static let queries = """
        "GTID": {"type":["string","null"],"description":"A position for the 'after' of a query.","examples":["0-1-42"]},
        "Query": {"type":"object","additionalProperties":false,"required":["sql"],"properties":{
            "sql":{"type":"string","minLength":1,"description":"One read-only statement, with ? for values."},
            "params":{"type":"array","items":{"$ref":"#/components/schemas/Value"}},
            "consistency":{"type":"string","enum":["causal","eventual","fresh","leader","session"]},
            "after":{"$ref":"#/components/schemas/GTID"},"schema":{"type":"string"},
            "timeout_ms":{"type":"integer","minimum":1},"max_rows":{"type":"integer","minimum":0},
            "big_integers":{"type":"string","enum":["number","string"]},
            "json":{"type":"string","enum":["text","nested"],"default":"text"}},
            "examples":[{"sql":"SELECT id, name FROM users WHERE id > ?","params":[10],"after":"0-1-42"}]},
        "QueryAnswer": {"type":"object","required":["columns","gtid","rows","truncated"],"properties":{
            "columns":{"type":"array","items":{"type":"object","required":["name","type"],"properties":{
            "name":{"type":"string"},"type":{"type":"string","examples":["BIGINT UNSIGNED"]},
            "encoding":{"type":"string","const":"base64"}}}},
            "gtid":{"$ref":"#/components/schemas/GTID"},
            "rows":{"type":"array","items":{"type":"array","items":{}}},
            "truncated":{"type":"boolean","description":"Whether rows beyond max_rows were left out."}}}
        """

    private static let cluster = """
        "Health": {"type":"object","properties":{"status":{"type":"string"},"reason":{"type":"string"}}},
        "GaleraEndpoints": {"type":"array","items":{"type":"object"}},
        "Status": {"type":"object","properties":{"node":{"type":"object"},"cluster":{"type":"object"},"raft":{"type":"object"},
            "log":{"type":"object"},"database":{"type":"object"},"lag":{"type":"object"},"version":{"type":"string"},
            "warnings":{"type":"array","items":{"type":"string"}},
            "problems":{"type":"array","items":{"type":"object","required":["code","reason"],"properties":{
            "code":{"type":"string"},"reason":{"type":"string"},"action":{"type":"string"},"advice":{"type":"string"}}}}}},
        "Cluster": {"type":"object","properties":{"leader_id":{"type":["string","null"]},"term":{"type":"integer"},
            "members":{"$ref":"#/components/schemas/Members"},"bridge":{"type":"boolean"},
            "primary_id":{"type":"string"}}},
        "Members": {"type":"array","items":{"$ref":"#/components/schemas/Member"}},
        "Member": {"type":"object","properties":{"id":{"type":"string"},"number":{"type":"integer"},
            "role":{"type":"string"},"site":{"type":"string"},"address":{"type":"string"},"api":{"type":"string"},
            "state":{"type":"string","enum":["active","lagging","syncing","joining","offline","needs_provision","diverged",
            "rebuilding","stalled","repairing"]},
            "match_lsn":{"type":["integer","null"]},"applied_lsn":{"type":["integer","null"]},
            "last_contact_ms":{"type":["integer","null"]},
            "condition":{"type":"object","properties":{"since":{"type":"string"},"reason":{"type":"string"},
            "action":{"type":["string","null"]},"advice":{"type":["string","null"]},"full":{"type":"boolean"},
            "log_stalled":{"type":"boolean"},"code":{"type":"string"}}},
            "rebuild":{"type":"object","properties":{"phase":{"type":"string"},"donor":{"type":"string"},
            "bytes_copied":{"type":"integer"},"bytes_total":{"type":"integer"},"bytes_per_s":{"type":"integer"},
            "seconds_left":{"type":["number","null"]},"failure":{"type":"string"}}},
            "copied_at":{"type":"string"},"lag_s":{"type":"number"},
            "software":{"type":"object","properties":{"agent":{"type":"string"},"mode":{"type":"string"},
            "mariadb":{"type":"string"},"installed":{"type":"string"},"tables":{"type":"string"}}}}},
        "Route": {"type":"object"},
        "Events": {"type":"array","items":{"type":"object"}},
        "MemberAddition": {"type":"object","required":["id","address"],"properties":{"id":{"type":"string"},"address":{"type":"string"},
            "api":{"type":"string"},"role":{"type":"string","enum":["voter","learner","witness"]},"site":{"type":"string"},
            "number":{"type":"integer","minimum":1,"maximum":1023}}},
        "MembershipChange": {"type":"object","properties":{"member":{"type":"object"},"lsn":{"type":"integer"}}},
        "Switchover": {"type":"object","properties":{"to":{"type":"string"},"site":{"type":"string"},"force":{"type":"boolean"},"dry_run":{"type":"boolean"}}},
        "SwitchoverResult": {"type":"object","properties":{"leader_id":{"type":"string"},"term":{"type":"integer"},
            "pause_ms":{"type":["integer","null"]}}},
        "RoleChange": {"type":"object","required":["role"],"properties":{"role":{"type":"string","enum":["voter","learner"]}}},
        "CertificateRenewal": {"type":"object","properties":{"stolen":{"type":"boolean"}}},
        "RenewedCertificate": {"type":"object","properties":{"not_after":{"type":"string","format":"date-time"}}},
        "Pause": {"type":"object","required":["seconds"],"properties":{"seconds":{"type":"integer"}}},
        "PauseResult": {"type":"object","properties":{"paused_until":{"type":["string","null"]}}},
        "Backup": {"type":"object","properties":{"member":{"type":"string"},"last_copy":{"type":["string","null"]},"logged_through_lsn":{"type":["integer","null"]},
            "logged_at":{"type":["string","null"]},"restorable_since":{"type":["string","null"]},"restorable_until":{"type":["string","null"]},
            "proven_at":{"type":["string","null"]},"proof_failure":{"type":["string","null"]},"copying_mb":{"type":["integer","null"]},
            "waiting":{"type":["string","null"]},"failure":{"type":["string","null"]},"key":{"type":["string","null"]},
            "warnings":{"type":["array","null"],"items":{"type":"string"}}}},
        "RestoreAccountRequest": {"type":"object","required":["password_hash"],"properties":{"password_hash":{"type":"string"}}},
        "RestoreAccount": {"type":"object","properties":{"user":{"type":"string"}}},
        "Recovery": {"type":"object","properties":{"lost":{"type":"array","items":{"type":"string"}},"site":{"type":"string"},"dry_run":{"type":"boolean"}}},
        "RecoveryPlan": {"type":"object","properties":{"node":{"type":"string"},"last_lsn":{"type":"integer"},"gtid":{"type":"string"},
            "last_written_at":{"type":["string","null"]},"present":{"type":"array","items":{"type":"string"}},
            "absent":{"type":"array","items":{"type":"object"}}}},
        "VerificationRequest": {"type":"object","properties":{"table":{"type":"string"},"repair":{"type":"boolean"},
            "all_nodes":{"type":"boolean"}}},
        "Verification": {"type":"object","properties":{"table":{"type":["string","null"]},"finished_at":{"type":["string","null"]},
            "complete_at":{"type":["string","null"]},"differed_at":{"type":["string","null"]},
            "tables":{"type":"integer"},"skipped":{"type":"array","items":{"type":"string"}},
            "differences":{"type":"array","items":{"type":"object"}},"nodes_left":{"type":"array","items":{"type":"string"}},
            "repaired":{"type":"array","items":{"type":"object"}},
            "definitions":{"type":["array","null"],"items":{"type":"object","properties":{"node":{"type":"string"},
            "name":{"type":"string"},"leader":{"type":["string","null"]},"member":{"type":["string","null"]},
            "text":{"type":"string"}}}},"failure":{"type":["string","null"]}}},
        "Import": {"type":"object","required":["action"],"properties":{
            "action":{"type":"string","enum":["start","status","finish","abort"]},"from":{"type":"string"},
            "user":{"type":"string"},"password":{"type":"string"},"tls":{"type":"boolean"},
            "databases":{"type":"array","items":{"type":"string"}},"skip_comparison":{"type":"boolean"},
            "keep_data":{"type":"boolean"}}},
        "ImportStatus": {"type":"object","properties":{"phase":{"type":"string","enum":["none","copying","following","finished"]},
            "from":{"type":"string"},"step":{"type":"string"},"copied_mb":{"type":"integer"},"total_mb":{"type":"integer"},
            "transactions":{"type":"integer"},"position":{"type":"string"},"source_position":{"type":"string"},
            "behind_seconds":{"type":"number"},"failure":{"type":"string"},
            "notes":{"type":"array","items":{"type":"string"}}}},
        "Rebuild": {"type":"object","properties":{"from":{"type":"string"},"rate_mb":{"type":"number"}}},
        "BridgeRetry": {"type":"object","properties":{"accept_orphans":{"type":"boolean"}}},
        "SiteAdoptionRequest": {"type":"object","properties":{"dry_run":{"type":"boolean"},"channel":{"type":"string"},
            "source":{"type":"object","required":["host","port","user","password"],"properties":{"host":{"type":"string"},
            "port":{"type":"integer"},"user":{"type":"string"},"password":{"type":"string"},"tls":{"type":"boolean"}}}}},
        "SiteAdoption": {"type":"object","properties":{"state":{"type":"string","enum":["none","running","finished","failed"]},
            "step":{"type":"string"},"failure":{"type":["string","null"]},"channels":{"type":"array","items":{"type":"string"}},
            "warnings":{"type":"array","items":{"type":"string"}}}},
        "SiteContents": {"type":"object","properties":{"databases":{"type":"array","items":{"type":"string"}},
            "tables":{"type":"integer"},"bytes":{"type":"integer"}}},
        "SiteReloadRequest": {"type":"object","properties":{"dry_run":{"type":"boolean"},"replace":{"type":"string"}}},
        "SiteReload": {"type":"object","properties":{"state":{"type":"string","enum":["none","running","finished","failed"]},
            "preview":{"type":"object","description":"Only after a dry run.","properties":{
            "replaced":{"$ref":"#/components/schemas/SiteContents"},"source":{"$ref":"#/components/schemas/SiteContents"},
            "replicas":{"type":"array","items":{"type":"string"}}}},
            "resync":{"type":"object","description":"Only for a resynchronisation.","properties":{
            "removed_rows":{"type":"integer"},"written_rows":{"type":"integer"},"copied_tables":{"type":"integer"},
            "sent_bytes":{"type":"integer"},"replaced":{"type":"string"}}},
            "step":{"type":"string"},"copied_bytes":{"type":"integer"},"total_bytes":{"type":"integer"},
            "received_bytes":{"type":"integer"},"failure":{"type":["string","null"]},
            "orphans":{"type":["string","null"]},"left_out":{"type":"array","items":{"type":"string"}},
            "service_accounts":{"type":"array","items":{"type":"string"}}}},
        "BridgeRetryResult": {"type":"object","properties":{"before":{"type":"string"}}}
        """

    private static let orphans = """
        "OrphanExports": {"type":"array","items":{"type":"object","properties":{"name":{"type":"string"},"directory":{"type":"string"},
            "exported_at":{"type":"string"},"transactions":{"type":["integer","null"]},"obstacle":{"type":["string","null"]},
            "caution":{"type":"string"},
            "state":{"type":"string","enum":["open","partial","applied","discarded","accepted","superseded","unknown"]}}}},
        "RowChange": {"type":"object","description":"Values are written like SQL literals, and long ones are shortened.","properties":{
            "table":{"type":"string"},"columns":{"type":"array","items":{"type":"string"}},
            "before":{"type":["array","null"],"items":{"type":"string"}},
            "after":{"type":["array","null"],"items":{"type":"string"}},
            "current":{"type":["array","null"],"items":{"type":"string"}}}},
        "LoggedTransaction": {"type":"object","properties":{"gtid":{"type":"string"},"time":{"type":"string"},
            "statements":{"type":"array","items":{"type":"string"}},
            "changes":{"type":"array","items":{"$ref":"#/components/schemas/RowChange"}},
            "omitted":{"type":"integer"},"problem":{"type":["string","null"]}}},
        "OrphanPage": {"type":"object","properties":{"next":{"type":["integer","null"]},
            "transactions":{"type":"array","items":{"$ref":"#/components/schemas/LoggedTransaction"}}}},
        "OrphanRequest": {"type":"object","properties":{"dry_run":{"type":"boolean"}}},
        "OrphanOutcome": {"type":"object","properties":{"gtid":{"type":"string"},"result":{"type":"string","enum":["conflict","unsupported"]},
            "reason":{"type":"string"},"change":{"$ref":"#/components/schemas/RowChange"}}},
        "OrphanReport": {"type":"object","properties":{"name":{"type":"string"},"dry_run":{"type":"boolean"},"applied":{"type":"integer"},
            "already_applied":{"type":"integer"},"conflicts":{"type":"integer"},"unsupported":{"type":"integer"},
            "unapplied":{"type":"array","items":{"$ref":"#/components/schemas/OrphanOutcome"}},
            "rejoins":{"type":["boolean","null"]},"reload_reason":{"type":["string","null"]}}},
        "BridgeConflict": {"type":"object","properties":{"node":{"type":"string"},"error":{"type":"string"},
            "transaction":{"oneOf":[{"$ref":"#/components/schemas/LoggedTransaction"},{"type":"null"}]},
            "conflict":{"oneOf":[{"$ref":"#/components/schemas/OrphanOutcome"},{"type":"null"}]}}}
        """
}
