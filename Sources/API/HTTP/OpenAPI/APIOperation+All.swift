import APIModel

extension APIOperation {
    static let all: [APIOperation] = health + status + console + data + administration

    private static let health: [APIOperation] = [
        APIOperation(
            method: "GET", path: "/health", need: .nothing, summary: "Whether this node does its job",
            description: "503 when not; the reason is for those who may read the status.", answer: "Health",
            failures: [503]),
        APIOperation(
            method: "GET", path: "/health/galera", need: .nothing, summary: "Which Galera nodes are healthy",
            description: "200 when one of them is, or the named one; for a load balancer's checks.",
            parameters: [Parameter(name: "endpoint", place: .query, description: "The `host:port` of one node.")],
            answer: "GaleraEndpoints", failures: [404, 503]),
    ]

    private static let status: [APIOperation] = [
        APIOperation(method: "GET", path: "/status", need: .status, summary: "What this node is", answer: "Status"),
        APIOperation(
            method: "GET", path: "/cluster", need: .status, summary: "What the cluster is, as this node sees it",
            answer: "Cluster"),
        APIOperation(method: "GET", path: "/cluster/nodes", need: .status, summary: "Its members", answer: "Members"),
        APIOperation(
            method: "GET", path: "/cluster/route", need: .status, summary: "Where a proxy should send its clients",
            parameters: [
                Parameter(
                    name: "proxy", place: .query,
                    description: "The proxy's random id. Planned moves wait for this proxy.",
                    schema: #"{"type":"integer","minimum":0}"#),
                Parameter(
                    name: "drained", place: .query, description: "The id of the drain that the proxy has completed.",
                    schema: #"{"type":"integer","minimum":0}"#),
            ], answer: "Route", failures: [404]),
        APIOperation(
            method: "GET", path: "/events", need: .status, summary: "What happened here, the newest first",
            parameters: [
                Parameter(
                    name: "limit", place: .query, description: "How many.",
                    schema: #"{"type":"integer","minimum":1,"maximum":1000,"default":100}"#)
            ], answer: "Events"),
        APIOperation(
            method: "GET", path: "/metrics", need: .status, summary: "Measurements in Prometheus' text format"),
        APIOperation(
            method: "GET", path: "/openapi.json", need: .status, summary: "This document", answer: "Document"),
    ]

    private static let console: [APIOperation] = [
        APIOperation(method: "GET", path: "/", need: .nothing, summary: "The web console"),
        APIOperation(
            method: "GET", path: "/console/{file}", need: .nothing, summary: "A file that the web console loads",
            parameters: [Parameter(name: "file", place: .path, description: "The file name.")], failures: [404]),
        APIOperation(
            method: "GET", path: "/console/events", need: .status, summary: "What the web console shows, as it changes",
            description:
                "Server-sent events: `history` with the points of the charts, then `snapshot` when something has changed. "
                + "For the console only: the data may change with each version.", failures: [503]),
    ]

    private static let writeFailures = [409, 413, 415, 422, 503, 504, 507]

    private static func write(
        _ path: String, _ summary: String, body: String, description: String = "", answer: String = "WriteAnswer"
    ) -> APIOperation {
        APIOperation(
            method: "POST", path: path, need: .write, summary: summary,
            description: description
                + "A follower passes it on to the leader. 504 means that the outcome is not known: repeat it with the same "
                + "Idempotency-Key.",
            parameters: [.idempotencyKey, .bigIntegers], body: body, answer: answer, failures: writeFailures)
    }

    private static let data: [APIOperation] = [
        write("/write/insert", "Insert a row", body: "Insert"),
        write("/write/update", "Update the rows of a key", body: "Update"),
        write("/write/delete", "Delete the rows of a key", body: "Delete"),
        write(
            "/write/ddl", "Change the schema", body: "DDL",
            description:
                "In no transaction: if the leader is lost meanwhile, a repeated request answers 409 of the type "
                + "`unknown-outcome`. "),
        write(
            "/write/transaction", "Several changes, all or none", body: "Transaction",
            description: "A problem's `operation` says which one failed; then nothing was executed. ",
            answer: "TransactionAnswer"),
        APIOperation(
            method: "POST", path: "/query", need: .query, summary: "Read rows",
            description:
                "Streamed; with `Accept: application/x-ndjson` as lines. A JSON answer that breaks off is not complete; "
                + "of lines the last one says how it ended.",
            parameters: [.bigIntegers], body: "Query", answer: "QueryAnswer", failures: [413, 415, 422, 503, 504]),
        APIOperation(
            method: "POST", path: "/ids", need: .write, summary: "Make identifiers",
            description: "Snowflakes of this node: unique in the cluster, rising, below 2^63. Any node makes them.",
            parameters: [
                Parameter(
                    name: "count", place: .query, description: "How many.",
                    schema: #"{"type":"integer","minimum":1,"maximum":10000,"default":1}"#), .bigIntegers,
            ], answer: "Identifiers", failures: [503]),
    ]

    private static let administration: [APIOperation] = [
        APIOperation(
            method: "POST", path: "/cluster/members", need: .administer, summary: "Add a member",
            body: "MemberAddition",
            answer: "MembershipChange", failures: [404, 409, 413, 415, 503, 504]),
        APIOperation(
            method: "DELETE", path: "/cluster/members/{id}", need: .administer, summary: "Remove a member",
            parameters: [.memberID], answer: "MembershipChange", failures: [404, 409, 503, 504]),
        APIOperation(
            method: "POST", path: "/cluster/members/{id}/role", need: .administer,
            summary: "Make a learner a voter, or a voter a learner",
            parameters: [.memberID], body: "RoleChange", answer: "MembershipChange",
            failures: [404, 409, 413, 415, 503, 504]),
        APIOperation(
            method: "POST", path: "/cluster/members/{id}/rebuild", need: .administer,
            summary: "Replace a member's database by a copy of another member's",
            parameters: [.memberID], body: "Rebuild", needsBody: false, answer: "Member",
            failures: [404, 409, 413, 415, 503]),
        APIOperation(
            method: "POST", path: "/cluster/trust-database", need: .administer,
            summary: "Continue with this node's database although it is in doubt",
            description:
                "For when no member has a database that is known to be complete. The others get copies of this one. Answers 409 while another database may be good.",
            answer: "Member", failures: [409, 503]),
        APIOperation(
            method: "POST", path: "/cluster/restart-database", need: .administer,
            summary: "Restart this node's database on the release of MariaDB that is installed now",
            description:
                "Answers as soon as the restart has begun. Afterwards `GET /cluster` shows the member as `active`. A leader answers 409: use `/cluster/switchover` first.",
            answer: "Member", failures: [409, 503]),
        APIOperation(
            method: "POST", path: "/certificate/renew", need: .administer,
            summary: "Give this node a new certificate for the other members", body: "CertificateRenewal",
            needsBody: false, answer: "RenewedCertificate", failures: [409, 413, 415]),
        APIOperation(
            method: "POST", path: "/backup", need: .administer,
            summary: "Begin a backup of this node's database", answer: "Backup", failures: [409]),
        APIOperation(
            method: "POST", path: "/cluster/pause", need: .administer,
            summary: "Stop automatic repairs for maintenance, or let them go on", body: "Pause", answer: "PauseResult",
            failures: [409, 413, 415]),
        APIOperation(
            method: "POST", path: "/cluster/recover", need: .administer,
            summary: "Make this node the cluster by itself, when most hosts are lost", body: "Recovery",
            needsBody: false,
            answer: "RecoveryPlan", failures: [409, 413, 415, 503]),
        APIOperation(
            method: "POST", path: "/cluster/verify", need: .administer,
            summary: "Compare the rows, accounts and definitions of all members", body: "VerificationRequest",
            needsBody: false, answer: "Verification", failures: [409, 413, 415, 503]),
        APIOperation(
            method: "DELETE", path: "/cluster/verify", need: .administer,
            summary: "Stop the comparison that is under way", answer: "Verification", failures: [409, 503]),
        APIOperation(
            method: "GET", path: "/cluster/import", need: .status, summary: "How far the import is",
            answer: "ImportStatus", failures: [409, 503]),
        APIOperation(
            method: "POST", path: "/cluster/import", need: .administer,
            summary: "Bring the data of a running server into the cluster", body: "Import", answer: "ImportStatus",
            failures: [409, 413, 415, 503]),
        APIOperation(
            method: "POST", path: "/cluster/restore-account", need: .administer,
            summary: "Make an account in the databases for the time of one restore", body: "RestoreAccountRequest",
            answer: "RestoreAccount", failures: [409, 413, 415, 503]),
        APIOperation(
            method: "POST", path: "/cluster/switchover", need: .administer, summary: "Hand the leadership over",
            body: "Switchover", needsBody: false, answer: "SwitchoverResult", failures: [404, 409, 413, 415, 503, 504]),
        APIOperation(
            method: "POST", path: "/bridge/retry", need: .administer,
            summary: "Let this node's site of a bridge try again",
            body: "BridgeRetry", needsBody: false, answer: "BridgeRetryResult", failures: [409, 413, 415, 503]),
        APIOperation(
            method: "GET", path: "/bridge/reload", need: .status,
            summary: "How far this site of a bridge is with loading the other site's data", answer: "SiteReload",
            failures: [409, 503]),
        APIOperation(
            method: "POST", path: "/bridge/reload", need: .administer,
            summary: "Replace the data of this node's site of a bridge by the other site's",
            body: "SiteReloadRequest", needsBody: false, answer: "SiteReload", failures: [409, 413, 415, 503]),
        APIOperation(
            method: "GET", path: "/bridge/conflict", need: .administer,
            summary: "The row at which the applier of this node's site stopped", answer: "BridgeConflict",
            failures: [404, 409, 503]),
        APIOperation(
            method: "GET", path: "/orphans", need: .administer, summary: "This node's exports of orphans",
            answer: "OrphanExports", failures: [503]),
        APIOperation(
            method: "GET", path: "/orphans/{name}", need: .administer,
            summary: "The transactions of an export, a page at a time",
            parameters: [
                .export,
                Parameter(
                    name: "from", place: .query, description: "The field `next` of the previous page.",
                    schema: #"{"type":"integer","minimum":0,"default":0}"#),
            ], answer: "OrphanPage", failures: [404, 409, 503]),
        APIOperation(
            method: "POST", path: "/orphans/{name}/apply", need: .administer,
            summary: "Write an export's transactions to the primary, except those that conflict",
            description: "A diverged site of a bridge then undoes its orphans and rejoins. It is safe to repeat.",
            parameters: [.export], body: "OrphanRequest", needsBody: false, answer: "OrphanReport",
            failures: [404, 409, 413, 415, 503]),
        APIOperation(
            method: "POST", path: "/orphans/{name}/discard", need: .administer,
            summary: "Give up an export's transactions, and keep its files",
            description: "A diverged site of a bridge undoes its orphans and rejoins.",
            parameters: [.export], body: "OrphanRequest", needsBody: false, answer: "OrphanReport",
            failures: [404, 409, 413, 415, 503]),
    ]
}
