"""Ten states of a bridge without a witness, and what the console and Prometheus must report in each."""

from dataclasses import dataclass, field


@dataclass
class State:
    name: str
    # The site whose console is opened.
    viewer: str
    # A regular expression for the text of each CSS selector.
    shows: dict[str, str]
    # The action of the button that moves the writes, if there is one.
    offers: str = ""
    # All alerts that fire once the state has lasted for 15 minutes, each with its instance if it has one.
    alerts: set[str] = field(default_factory=set)
    # The value of Grafana's panel.
    writable_sites: int = 1


NOTHING = "^$"
SECONDS = r"risk\s+\d+ s"
A_IS_OFFLINE = {"NodeNotHealthy a", "MemberAway", "BridgeLinkDown b"}

STATES = {state.name: state for state in [
    State("healthy", "a", {
        "h1.good": "Healthy: site-b follows site-a",
        "#banners": NOTHING,
        "#members": "site-a.*primary, takes the writes.*site-b.*standby, read-only",
        "#chart-at_risk_s": r"risk\s+under 1 s",
        "#jobs": "Comparison at site-a: finished.*Backup at site-.: finished",
    }, offers="moveSite"),
    State("standby-down", "a", {
        "h1.warn": "Degraded",
        "#banners": NOTHING,
        "#member-bridge-b": r"offline standby\s*$",
        "#chart-at_risk_s": SECONDS,
        "#chart-lag_s": r"Lag\s+unknown",
    }, alerts={"NodeNotHealthy b", "MemberAway", "BridgeLinkDown a", "BridgeWritesAtRisk a"}),
    State("drill", "a", {
        "h1.warn": "Drill: site-b",
        "#banners": "A drill is running at site-b: open for test clients.*wolfscale drill end",
        "#member-bridge-b": "standby in a drill",
        "#problems": NOTHING,
        "#safety": "^(?!.*Compare now)",
        "#jobs": "Drill at site-b: running",
    }),
    State("resync", "a", {
        "h1.warn": "Degraded",
        "#banners": NOTHING,
        "#chart-at_risk_s": r"risk\s+unknown",
        "#chart-lag_s": r"Lag\s+unknown",
        "#jobs": r"Resynchronisation at site-b: running, \d+ %.*Drill at site-b: finished",
    }, alerts={"NodeNotHealthy b", "MemberAway"}),
    State("applier-stopped", "b", {
        "h1.warn": "Degraded",
        "#banners": NOTHING,
        "#overview": "Next step",
        "#member-bridge-b": "faulted.*applies nothing",
        "#jobs": "Resynchronisation at site-b: finished",
    }, alerts={"NodeNotHealthy b", "BridgeApplierStopped b"}),
    State("primary-nodes-down", "b", {
        "h1.bad": ".",
        "#banners": r"Is site-a lost\? Its agent answers",
        ".leader": "^(?!.*takes the writes).*unreachable",
    }, offers="failover", writable_sites=0,
        alerts={"NobodyTakesWrites", "NodeNotHealthy a", "GaleraNodeUnusable a"}),
    State("primary-agent-down", "b", {
        "h1.bad": ".",
        "#banners": r"Is site-a lost\?.*the same as a stopped agent",
        "#chart-commits_per_s": r"second\s+unknown",
        "#chart-at_risk_s": SECONDS,
    }, offers="failover", writable_sites=0, alerts=A_IS_OFFLINE | {"BridgePrimaryUnreachable", "BridgeLag b"}),
    State("primary-lost", "b", {
        "h1.bad": ".",
        "#banners": "Fail over to site-b",
        ".leader": r"site-a.*offline primary\s*$",
        "#member-bridge-b": "^(?!.*up to date)",
        "#chart-at_risk_s": SECONDS,
    }, offers="failover", writable_sites=0, alerts=A_IS_OFFLINE | {"BridgePrimaryUnreachable", "BridgeLag b"}),
    State("failed-over", "b", {
        "h1.warn": "Degraded",
        "#banners": NOTHING,
        "#members": "site-b.*primary, takes the writes.*site-a.*offline standby",
        "#history": "this site takes writes",
        "#jobs": "^(?!.*Comparison at site-b).*Backup at site-a",
    }, alerts=A_IS_OFFLINE | {"BridgeWritesAtRisk b"}),
    State("diverged", "a", {
        "h1.warn": "Degraded",
        "#banners": NOTHING,
        "#member-bridge-a": "diverged",
        "#safety": "Writes set aside",
        "#jobs": "Comparison at site-a: finished",
    }, alerts={"NodeNotHealthy a", "DatabaseDiverged a", "BridgeApplierStopped a", "BridgeWritesAtRisk b"}),
]}
