#!/usr/bin/env python3
"""Takes a real bridge through the ten states, and checks the console and the alerts in each.

Needs MariaDB with Galera, chromium, promtool, and the agent in WOLFSCALE_BINARY.
"""

import argparse
import json
import os
import tempfile
import time
from pathlib import Path

import alerts
from bridge import Site, free_ports
from page import ROOT, Browser, check, chromium, screenshot, wait
from states import STATES

RECORDED = Path(__file__).parent / "recorded"
SCRAPE_INTERVAL_SECONDS = 4
WRITE = "INSERT INTO shop.orders (note) VALUES ('new')"


class Recorder:
    def __init__(self, page: Browser, sites: list[Site], screenshots: Path | None) -> None:
        self.page = page
        self.sites = {site.letter: site for site in sites}
        self.screenshots = screenshots
        self.recordings: dict[str, dict] = {}

    def record(self, name: str) -> None:
        viewer = self.sites[STATES[name].viewer]
        wait(f"the agent of site {viewer.letter} answers", viewer.state)
        check(self.page, viewer.url, STATES[name], seconds=120)
        console = viewer.console()
        self.photograph(name)
        first = {letter: site.get("metrics") for letter, site in self.sites.items()}
        time.sleep(SCRAPE_INTERVAL_SECONDS)
        metrics = {letter: alerts.condense(first[letter], site.get("metrics"), SCRAPE_INTERVAL_SECONDS)
                   for letter, site in self.sites.items()}
        self.recordings[name] = {"time": int(time.time()), "console": console, "metrics": metrics}
        print(f"recorded {name}", flush=True)

    def photograph(self, name: str) -> None:
        if self.screenshots:
            screenshot(self.page, self.screenshots / f"{name}.png")


def wait_until_healthy(site: Site) -> None:
    wait("the bridge is healthy", lambda: site.state() and site.console()["snapshot"]["summary"].startswith("Healthy"))


def set_up(a: Site, b: Site) -> None:
    a.install()
    b.install()
    a.sql("CREATE DATABASE shop; USE shop; CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, note TEXT);"
          "CREATE TABLE stock (id INT PRIMARY KEY, note TEXT);"
          "INSERT INTO orders (note) SELECT MD5(seq) FROM seq_1_to_20000; INSERT INTO stock SELECT * FROM orders")
    a.prepare()
    a.start_agent("start", "--bootstrap")
    wait("site a is the primary", lambda: a.state() == "primary")
    b.prepare()
    b.start_agent("join", a.address)
    wait("site b is a standby", lambda: b.state() == "replica")
    wait_until_healthy(a)
    wait("the first backup", lambda: (json.loads(a.get("status"))["backup"] or {}).get("restorable_until"))
    a.wolfscale("verify")
    a.sql(WRITE)


def trouble_at_the_standby(recorder: Recorder, a: Site, b: Site) -> None:
    b.stop_agent()
    a.sql(WRITE)
    wait("the chart rises", lambda: a.console()["history"][-1].get("at_risk_s", 0) >= 10)
    recorder.record("standby-down")
    b.start_agent("start")
    wait_until_healthy(a)

    b.wolfscale("drill", "start", "--yes")
    a.sql(WRITE)
    recorder.record("drill")
    b.wolfscale("drill", "end")
    wait_until_healthy(a)

    # The row lock keeps the resynchronisation from repairing the row.
    b.sql("SET wsrep_on = OFF, sql_log_bin = 0; UPDATE shop.stock SET note = 'wrong' WHERE id = 20000")
    with b.holding("SELECT id FROM shop.stock WHERE id = 20000 FOR UPDATE"):
        b.wolfscale("bridge", "resync", "--yes", "--no-wait")
        recorder.record("resync")
    wait("the resynchronisation ends", lambda: json.loads(b.get("bridge/reload"))["state"] == "finished")
    wait_until_healthy(a)

    b.sql("SET wsrep_on = OFF, sql_log_bin = 0; ALTER TABLE shop.stock ADD size INT")
    a.sql("ALTER TABLE shop.stock ADD size BIGINT")
    recorder.record("applier-stopped")
    b.sql("SET wsrep_on = OFF, sql_log_bin = 0; ALTER TABLE shop.stock DROP size")
    b.wolfscale("bridge", "retry")
    wait_until_healthy(a)


def fail_over_in_the_console(recorder: Recorder, b: Site) -> None:
    page = recorder.page
    token = json.loads(b.wolfscale("token", "create", "--role", "admin", "--json"))["token"]
    wait("the agent knows the token", lambda: "has a new token" in b.get("events"))
    page.click('[data-action="failover"]')
    wait("the page asks for a token", lambda: page.evaluate("document.activeElement.id") == "action-token")
    page.type(token)
    wait("the page shows the risk", lambda: "missing" in page.text("dialog .risk"))
    recorder.photograph("failover-dialog")
    assert b.state() != "primary"
    page.click('dialog button[value="do"]')
    wait("site b is the primary", lambda: b.state() == "primary")
    audit = [event["message"].partition(" by ")[0] for event in json.loads(b.get("events")) if event["kind"] == "access"]
    assert audit[:2] == ["POST /cluster/switchover", "dry run of POST /cluster/switchover"], audit


def loss_of_the_primary(recorder: Recorder, a: Site, b: Site) -> None:
    a.stop_node()
    recorder.record("primary-nodes-down")
    a.start_node()
    wait_until_healthy(a)

    charted = a.console()["history"]
    a.stop_agent()
    a.sql(WRITE)
    recorder.record("primary-agent-down")
    a.stop_node()
    wait("the standby site notices", lambda: b.console()["snapshot"]["present"]["at_risk_s"] >= 20)
    recorder.record("primary-lost")

    fail_over_in_the_console(recorder, b)
    b.sql(WRITE)
    recorder.record("failed-over")

    a.start_node()
    a.start_agent("start")
    recorder.record("diverged")
    assert a.console()["history"][:len(charted)] == charted, "the restart has lost the charts"


def save(recordings: dict[str, dict], folder: str) -> None:
    RECORDED.mkdir(exist_ok=True)
    for name, recording in recordings.items():
        text = json.dumps(recording, sort_keys=True, separators=(",", ":")).replace(folder, "/var/lib/wolfscale")
        (RECORDED / f"{name}.json").write_text(text + "\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--update", action="store_true", help="replace the recordings that replay.py uses")
    parser.add_argument("--screenshots", type=Path, metavar="FOLDER", help="save a picture of each state")
    options = parser.parse_args()
    program = os.environ.get("WOLFSCALE_BINARY") or str(ROOT / ".build/release/wolfscale")
    with tempfile.TemporaryDirectory(prefix="bridge-") as folder, chromium() as page:
        Path(folder, "backups").mkdir()
        ports = free_ports(14)
        a = Site("a", 1, Path(folder), program, ports[:7])
        b = Site("b", 2, Path(folder), program, ports[7:])
        recorder = Recorder(page, [a, b], options.screenshots)
        try:
            set_up(a, b)
            recorder.record("healthy")
            trouble_at_the_standby(recorder, a, b)
            loss_of_the_primary(recorder, a, b)
        except BaseException:
            for log in sorted(Path(folder).glob("*/*.log")):
                print(f"--- {log}", *log.read_text(errors="replace").splitlines()[-20:], sep="\n")
            raise
        finally:
            a.kill()
            b.kill()
    if options.update:
        save(recorder.recordings, folder)
    alerts.check(recorder.recordings)


if __name__ == "__main__":
    main()
