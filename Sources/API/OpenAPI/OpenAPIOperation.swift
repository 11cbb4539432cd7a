/// A route as `GET /openapi.json` describes it. Every route has one: a test compares them with the router.
struct OpenAPIOperation: Sendable {
    /// The authorization that a route requires. The raw value is its wording in the OpenAPI document.
    enum RequiredAccess: String, Sendable {
        case nothing = "Open to everyone."
        case status = "On loopback as `api.loopback_role` says; otherwise a token."
        case query =
            "On loopback as `api.loopback_role` says, and never for a page in a browser; otherwise a token that may read."
        case write =
            "On loopback as `api.loopback_role` says, and never for a page in a browser; otherwise a token that may write."
        case administer =
            "On loopback as `api.loopback_role` says, and never for a page in a browser; otherwise an administrator's token."

        /// The HTTP status codes with which a request may be rejected before it is executed.
        var rejectionCodes: [Int] {
            switch self {
            case .nothing: []
            case .status: [400, 401, 403]
            case .query, .write, .administer: [400, 401, 403, 429]
            }
        }
    }

    struct Parameter: Sendable {
        enum Location: String, Sendable { case path, query, header }
        var name: String
        var location: Location
        var description: String
        /// The parameter's JSON schema, as JSON text.
        var schema = #"{"type":"string"}"#
    }

    var method: String
    /// The router's path pattern, such as `/cluster/members/{id}`.
    var path: String
    var access: RequiredAccess
    var summary: String
    var description = ""
    var parameters: [Parameter] = []
    /// The name of the request body's schema; nil if the route takes no body.
    var body: String?
    var needsBody = true
    /// The name of the response's schema; nil for a plain text response.
    var response: String?
    /// The route's error status codes, besides those of the access check.
    var errorCodes: [Int] = []

    /// The OpenAPI `operationId`: `POST /write/insert` becomes `postWriteInsert`.
    var identifier: String {
        let parts = path.split { "/.{}".contains($0) }.map { $0.prefix(1).uppercased() + $0.dropFirst() }
        return method.lowercased() + parts.joined()
    }
}

extension OpenAPIOperation.Parameter {
    static let idempotencyKey = Self(
        name: "Idempotency-Key", location: .header,
        description:
            "Makes the request safe to repeat: it is executed once at most, and a repeated one gets the first response.",
        schema: #"{"type":"string","minLength":1,"maxLength":255}"#)
    static let durability: Self = Self(
        name: "durability", location: .query,
        description:
            "With `remote`, a write on a Galera bridge waits until another site has it on disk. If that times out, the "
            + "answer is 504 of the type `committed-locally`. Without a standby Galera site it is refused with 400.",
        schema: #"{"type":"string","enum":["local","remote"],"default":"local"}"#)
    static let memberID = Self(name: "id", location: .path, description: "The member's `node.id`.")
    static let restoreUser: Self = Self(name: "user", location: .path, description: "The account's `user`.")
    static let export = Self(name: "name", location: .path, description: "An export's name in `GET /orphans`.")
    static let site: Self = Self(
        name: "site", location: .query,
        description: "Runs the request at the agent of this site of a bridge. Give its `node.site` or `node.id`.")
    static let bigIntegers = Self(
        name: "big_integers", location: .query,
        description: "Whether 64-bit integers are JSON numbers or strings.",
        schema: #"{"type":"string","enum":["number","string"],"default":"number"}"#)
}

extension OpenAPIOperation {
    static let all: [OpenAPIOperation] = health + status + console + data + administration.map(addingSite)

    /// Any agent passes the requests that concern one site on to that site's agent.
    private static func addingSite(to operation: OpenAPIOperation) -> OpenAPIOperation {
        var operation: OpenAPIOperation = operation
        if ["/bridge/", "/orphans", "/cluster/switchover"].contains(where: operation.path.hasPrefix) {
            operation.parameters.append(.site)
        }
        return operation
    }

    private static let endpoint: Parameter = Parameter(
        name: "endpoint", location: .query, description: "The `host:port` or name of one Galera node.")
    private static let maxLag: Parameter = Parameter(
        name: "max_lag", location: .query, description: "The largest acceptable lag, in seconds.")

    private static let health: [OpenAPIOperation] = [
        OpenAPIOperation(
            method: "GET", path: "/health", access: .nothing, summary: "Check this node's health",
            description: "503 if unhealthy. Only callers who may read the status see the reason.", response: "Health",
            errorCodes: [503]),
        OpenAPIOperation(
            method: "GET", path: "/health/live", access: .nothing, summary: "Check that the agent responds",
            description: "For liveness probes. 200 also while the node waits for its peers or is being repaired.",
            response: "Health"),
        OpenAPIOperation(
            method: "GET", path: "/health/ready", access: .nothing,
            summary: "Check that this node is ready for clients",
            description: "For readiness probes and rolling restarts. 503 until the node is healthy and has caught up.",
            response: "Health", errorCodes: [503]),
        OpenAPIOperation(
            method: "GET", path: "/health/writable", access: .nothing, summary: "Check that the database takes writes",
            description: "For load balancers. 200 only at the leader of a cluster, or at the primary site of a bridge.",
            parameters: [endpoint], response: "Health", errorCodes: [400, 404, 503]),
        OpenAPIOperation(
            method: "GET", path: "/health/readable", access: .nothing, summary: "Check that the database answers reads",
            description: "For load balancers. 200 at the primary, and at a running replica within `max_lag`.",
            parameters: [endpoint, maxLag], response: "Health", errorCodes: [400, 404, 503]),
        OpenAPIOperation(
            method: "GET", path: "/health/replica", access: .nothing, summary: "Check that the database is a replica",
            description: "For load balancers. 200 at a running replica within `max_lag`, but not at the primary.",
            parameters: [endpoint, maxLag], response: "Health", errorCodes: [400, 404, 503]),
        OpenAPIOperation(
            method: "GET", path: "/health/galera", access: .nothing, summary: "Which Galera nodes are healthy",
            description: "200 if any node, or the named one, is healthy. For load balancer health checks.",
            parameters: [Parameter(name: "endpoint", location: .query, description: "The `host:port` of one node.")],
            response: "GaleraEndpoints", errorCodes: [404, 503]),
    ]

    private static let status: [OpenAPIOperation] = [
        OpenAPIOperation(method: "GET", path: "/status", access: .status, summary: "Node status", response: "Status"),
        OpenAPIOperation(
            method: "GET", path: "/cluster", access: .status, summary: "Cluster status, as this node sees it",
            response: "Cluster"),
        OpenAPIOperation(
            method: "GET", path: "/cluster/nodes", access: .status, summary: "Members", response: "Members"),
        OpenAPIOperation(
            method: "GET", path: "/cluster/route", access: .status, summary: "Where a proxy should send its clients",
            parameters: [
                Parameter(
                    name: "proxy", location: .query,
                    description: "The proxy's random id. Switchovers wait for this proxy.",
                    schema: #"{"type":"integer","minimum":0}"#),
                Parameter(
                    name: "drained", location: .query, description: "The id of the drain that the proxy has completed.",
                    schema: #"{"type":"integer","minimum":0}"#),
            ], response: "Route", errorCodes: [404]),
        OpenAPIOperation(
            method: "GET", path: "/cluster/durability", access: .status,
            summary: "Wait until two sites of a Galera bridge have a write",
            parameters: [
                Parameter(name: "gtid", location: .query, description: "The write's GTID. Required."),
                Parameter(
                    name: "timeout_ms", location: .query, description: "How long to wait.",
                    schema: #"{"type":"integer","minimum":0,"maximum":600000,"default":10000}"#),
            ], response: "DurabilityReport", errorCodes: [409]),
        OpenAPIOperation(
            method: "GET", path: "/events", access: .status, summary: "This node's events, newest first",
            parameters: [
                Parameter(
                    name: "limit", location: .query, description: "The maximum number of events.",
                    schema: #"{"type":"integer","minimum":1,"maximum":1000,"default":100}"#),
                Parameter(
                    name: "exclude", location: .query, description: "A kind of event to omit, such as `access`.",
                    schema: #"{"type":"string"}"#),
            ], response: "Events"),
        OpenAPIOperation(
            method: "GET", path: "/metrics", access: .status, summary: "Metrics in Prometheus' text format"),
        OpenAPIOperation(
            method: "GET", path: "/openapi.json", access: .status, summary: "This document", response: "Document"),
    ]

    private static let console: [OpenAPIOperation] = [
        OpenAPIOperation(method: "GET", path: "/", access: .nothing, summary: "The web console"),
        OpenAPIOperation(
            method: "GET", path: "/console/{file}", access: .nothing, summary: "A file that the web console loads",
            parameters: [Parameter(name: "file", location: .path, description: "The file name.")], errorCodes: [404]),
        OpenAPIOperation(
            method: "GET", path: "/console/events", access: .status, summary: "Web console updates",
            description:
                "Server-sent events: `history` with the points of the charts, then `snapshot` when something has changed. "
                + "For the console only: the data may change with each version.", errorCodes: [503]),
    ]

    private static let writeFailures = [409, 413, 415, 422, 503, 504, 507]

    private static func write(
        _ path: String, _ summary: String, body: String, description: String = "", response: String = "WriteAnswer"
    ) -> OpenAPIOperation {
        OpenAPIOperation(
            method: "POST", path: path, access: .write, summary: summary,
            description: description
                + "A follower forwards the request to the leader. 504 means that the outcome is not known: repeat it with the same "
                + "Idempotency-Key.",
            parameters: [.idempotencyKey, .durability, .bigIntegers], body: body, response: response,
            errorCodes: writeFailures)
    }

    private static let data: [OpenAPIOperation] = [
        write("/write/insert", "Insert a row", body: "Insert"),
        write("/write/update", "Update rows by key", body: "Update"),
        write("/write/delete", "Delete rows by key", body: "Delete"),
        write(
            "/write/ddl", "Change the schema", body: "DDL",
            description:
                "DDL is not transactional: if the leader is lost meanwhile, a repeated request answers 409 of the type "
                + "`unknown-outcome`. "),
        write(
            "/write/transaction", "Run several changes in one transaction", body: "Transaction",
            description: "A problem's `operation` says which one failed; then nothing was executed. ",
            response: "TransactionAnswer"),
        OpenAPIOperation(
            method: "POST", path: "/query", access: .query, summary: "Read rows",
            description:
                "Streamed; with `Accept: application/x-ndjson` as NDJSON. An error aborts a JSON response; "
                + "with NDJSON, the last line reports the outcome.",
            parameters: [.bigIntegers], body: "Query", response: "QueryAnswer", errorCodes: [413, 415, 422, 503, 504]),
        OpenAPIOperation(
            method: "POST", path: "/ids", access: .write, summary: "Generate Snowflake IDs",
            description: "The IDs are unique in the cluster, ascending and below 2^63. Any node generates them.",
            parameters: [
                Parameter(
                    name: "count", location: .query, description: "The number of IDs.",
                    schema: #"{"type":"integer","minimum":1,"maximum":10000,"default":1}"#), .bigIntegers,
            ], response: "Identifiers", errorCodes: [503]),
    ]

    private static let administration: [OpenAPIOperation] = [
        OpenAPIOperation(
            method: "POST", path: "/cluster/members", access: .administer, summary: "Add a member",
            body: "MemberAddition",
            response: "MembershipChange", errorCodes: [404, 409, 413, 415, 503, 504]),
        OpenAPIOperation(
            method: "DELETE", path: "/cluster/members/{id}", access: .administer, summary: "Remove a member",
            parameters: [.memberID], response: "MembershipChange", errorCodes: [404, 409, 503, 504]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/members/{id}/role", access: .administer,
            summary: "Make a learner a voter, or a voter a learner",
            parameters: [.memberID], body: "RoleChange", response: "MembershipChange",
            errorCodes: [404, 409, 413, 415, 503, 504]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/members/{id}/rebuild", access: .administer,
            summary: "Replace a member's database by a copy of another member's",
            parameters: [.memberID], body: "Rebuild", needsBody: false, response: "Member",
            errorCodes: [404, 409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/trust-database", access: .administer,
            summary: "Continue with this node's database although it is in doubt",
            description:
                "For when no member has a database that is known to be complete. The others get copies of this one. Answers 409 while another database may be good.",
            response: "Member", errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/restart-database", access: .administer,
            summary: "Restart this node's database on the release of MariaDB that is installed now",
            description:
                "Answers as soon as the restart has begun. Afterwards `GET /cluster` shows the member as `active`. A leader answers 409: use `/cluster/switchover` first.",
            response: "Member", errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "POST", path: "/certificate/renew", access: .administer,
            summary: "Renew this node's certificate for the peer links", body: "CertificateRenewal",
            needsBody: false, response: "RenewedCertificate", errorCodes: [409, 413, 415]),
        OpenAPIOperation(
            method: "POST", path: "/backup", access: .administer,
            summary: "Begin a backup of this node's database", response: "Backup", errorCodes: [409]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/pause", access: .administer,
            summary: "Pause or resume automatic repairs", body: "Pause", response: "PauseResult",
            errorCodes: [409, 413, 415]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/recover", access: .administer,
            summary: "Force a new quorum from this node after most hosts are lost", body: "Recovery",
            needsBody: false,
            response: "RecoveryPlan", errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/verify", access: .administer,
            summary: "Compare the rows, accounts and schemas of all members", body: "VerificationRequest",
            needsBody: false, response: "Verification", errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "GET", path: "/cluster/verify", access: .status,
            summary: "The progress and the findings of the last verification, without keys", response: "Verification",
            errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "DELETE", path: "/cluster/verify", access: .administer,
            summary: "Cancel the running verification", response: "Verification", errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "GET", path: "/cluster/import", access: .status, summary: "The import's progress",
            response: "ImportStatus", errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/import", access: .administer,
            summary: "Import the data of a running server", body: "Import", response: "ImportStatus",
            errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/restore-account", access: .administer,
            summary: "Create a temporary database account for a restore", body: "RestoreAccountRequest",
            response: "RestoreAccount", errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/restore-account/{user}", access: .write,
            summary: "Renew the lease of a restore's account", parameters: [.restoreUser], response: "RestoreAccount",
            errorCodes: [404, 409, 503]),
        OpenAPIOperation(
            method: "DELETE", path: "/cluster/restore-account/{user}", access: .administer,
            summary: "Drop a restore's account and its unfinished tables", parameters: [.restoreUser],
            response: "RestoreAccount", errorCodes: [404, 409, 503]),
        OpenAPIOperation(
            method: "POST", path: "/cluster/switchover", access: .administer, summary: "Transfer leadership",
            body: "Switchover", needsBody: false, response: "SwitchoverResult",
            errorCodes: [404, 409, 413, 415, 503, 504]),
        OpenAPIOperation(
            method: "GET", path: "/drill", access: .status,
            summary: "This site's drill in progress, or the report of its last one",
            response: "Drill", errorCodes: [409]),
        OpenAPIOperation(
            method: "POST", path: "/drill/start", access: .administer,
            summary: "Make this standby site writable for a test, or set a new time limit", body: "DrillStart",
            needsBody: false,
            response: "Drill", errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/drill/end", access: .administer,
            summary: "Discard the drill's writes, catch up, and compare the sites", body: "DrillEnd", needsBody: false,
            response: "Drill", errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "GET", path: "/delay", access: .status, summary: "How far this delayed member has applied the log",
            response: "Delay", errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "POST", path: "/delay/hold", access: .administer,
            summary: "Stop applying the log at this delayed member", response: "Delay",
            errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/delay/forward", access: .administer,
            summary:
                "Let this delayed member apply the log up to just before a transaction or a time, and hold it there",
            body: "DelayForward", response: "Delay", errorCodes: [404, 409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/delay/resume", access: .administer,
            summary: "End this delayed member's hold or suspension", response: "Delay",
            errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/delay/suspend", access: .administer,
            summary: "Let this delayed member apply its whole backlog, so that it can be promoted", response: "Delay",
            errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/bridge/nodes", access: .administer,
            summary: "Take a Galera node of this site out of service, or put it back",
            body: "NodeService", response: "GaleraNode", errorCodes: [404, 409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/bridge/retry", access: .administer,
            summary: "Resume this node's stopped bridge site",
            body: "BridgeRetry", needsBody: false, response: "BridgeRetryResult",
            errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "GET", path: "/bridge/adopt", access: .status,
            summary: "The progress of this bridge site's adoption", response: "SiteAdoption", errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "POST", path: "/bridge/adopt", access: .administer,
            summary: "Take over from native replication at this node's bridge site",
            body: "SiteAdoptionRequest", needsBody: false, response: "SiteAdoption", errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "GET", path: "/bridge/reload", access: .status,
            summary: "The progress of this bridge site's reload or resynchronisation", response: "SiteReload",
            errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "POST", path: "/bridge/reload", access: .administer,
            summary: "Replace the data of this node's site of a bridge by the other site's",
            body: "SiteReloadRequest", needsBody: false, response: "SiteReload", errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/bridge/resync", access: .administer,
            summary: "Compare this node's site of a bridge with the other site, and replace what differs",
            body: "SiteReloadRequest", needsBody: false, response: "SiteReload", errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/bridge/cancel", access: .administer,
            summary: "Stop the reload, resynchronisation or adoption of this node's site, if that is safe",
            response: "SiteCancellation", errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "GET", path: "/bridge/repair", access: .status,
            summary: "What would make this node's site right, the cheapest way first", response: "SiteRepairPlan",
            errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "GET", path: "/bridge/failover", access: .status,
            summary: "The counters that the last failover to this node's site has raised", response: "RaisedCounters",
            errorCodes: [409, 503]),
        OpenAPIOperation(
            method: "POST", path: "/bridge/leave", access: .administer,
            summary: "Remove the bridge from this node's site, and stop this agent for good",
            description: "It does not change the membership. `wolfscale bridge remove` does both, in a safe order.",
            body: "SiteRemovalRequest", needsBody: false, response: "SiteRemoval", errorCodes: [409, 413, 415, 503]),
        OpenAPIOperation(
            method: "GET", path: "/bridge/conflict", access: .administer,
            summary: "The row at which the applier of this node's site stopped", response: "BridgeConflict",
            errorCodes: [404, 409, 503]),
        OpenAPIOperation(
            method: "GET", path: "/orphans", access: .administer, summary: "This node's exports of orphans",
            response: "OrphanExports", errorCodes: [503]),
        OpenAPIOperation(
            method: "GET", path: "/orphans/{name}", access: .administer,
            summary: "The transactions of an export, a page at a time",
            parameters: [
                .export,
                Parameter(
                    name: "from", location: .query, description: "The field `next` of the previous page.",
                    schema: #"{"type":"integer","minimum":0,"default":0}"#),
            ], response: "OrphanPage", errorCodes: [404, 409, 503]),
        OpenAPIOperation(
            method: "POST", path: "/orphans/{name}/apply", access: .administer,
            summary: "Write an export's transactions to the primary, except those that conflict",
            description: "A diverged site of a bridge then undoes its orphans and rejoins. It is safe to repeat.",
            parameters: [.export], body: "OrphanRequest", needsBody: false, response: "OrphanReport",
            errorCodes: [404, 409, 413, 415, 503]),
        OpenAPIOperation(
            method: "POST", path: "/orphans/{name}/discard", access: .administer,
            summary: "Discard an export's transactions, and keep its files",
            description: "A diverged site of a bridge undoes its orphans and rejoins.",
            parameters: [.export], body: "OrphanRequest", needsBody: false, response: "OrphanReport",
            errorCodes: [404, 409, 413, 415, 503]),
    ]
}
