#!/usr/bin/env python3
"""Checks the console's source files and the alerts against what record.py has recorded. Needs chromium and promtool."""

import copy
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import alerts
from page import ROOT, Browser, check, chromium, wait
from record import RECORDED
from states import NOTHING, STATES, State

TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript"}


class RecordedAgent(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/"
        self.console: dict = {}
        self.posted: list[dict] = []


class Handler(BaseHTTPRequestHandler):
    def answer(self, content_type: str, text: str) -> None:
        self.send_response(200)
        self.send_header("Content-Type", content_type + "; charset=utf-8")
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self) -> None:
        console = self.server.console
        if self.path == "/console/events":
            events = (f"event: {name}\ndata: {json.dumps(console[name])}\n\n" for name in ["history", "snapshot"])
            self.answer("text/event-stream", "".join(events))
            # The stream stays open until the page closes it.
            self.rfile.read(1)
        elif self.path == "/events?limit=50&exclude=access":
            self.answer("application/json", json.dumps(console["events"]))
        else:
            file = ROOT / "Sources/CConsole" / (Path(self.path).name or "index.html")
            self.answer(TYPES[file.suffix], file.read_text())

    def do_POST(self) -> None:
        self.server.posted.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.answer("application/json", json.dumps({"leader_id": "bridge-b", "risk": "Some writes will be missing."}))

    def log_message(self, *arguments: object) -> None:
        pass


def check_failover_button(page: Browser, agent: RecordedAgent) -> None:
    failover = {"to": "bridge-b", "force": True, "raise_counters": True}
    page.click('[data-action="failover"]')
    wait("the page shows the risk", lambda: page.text("dialog .risk") == "Some writes will be missing.", 30)
    assert agent.posted == [failover | {"dry_run": True}], agent.posted
    page.click('dialog button[value="do"]')
    wait("the page shows the result", lambda: "site-b" in page.text("dialog .result"), 30)
    assert agent.posted[1:] == [failover], agent.posted


def check_automatic_failover(page: Browser, agent: RecordedAgent, primary_lost: dict) -> None:
    agent.console = copy.deepcopy(primary_lost)
    members = agent.console["snapshot"]["cluster"]["members"]
    members[1]["role"] = "voter"
    members.append(members[1] | {"id": "bridge-w", "site": "site-w", "role": "witness"})
    check(page, agent.url, State("with a witness", "b", {"#members": "witness", "#banners": NOTHING}), seconds=30)


def main() -> None:
    recordings = {name: json.loads((RECORDED / f"{name}.json").read_text()) for name in STATES}
    alerts.check(recordings)
    with RecordedAgent() as agent, chromium() as page:
        threading.Thread(target=agent.serve_forever, daemon=True).start()
        for name, state in STATES.items():
            agent.console = recordings[name]["console"]
            check(page, agent.url, state, seconds=30)
            if name == "primary-lost":
                check_failover_button(page, agent)
            print(f"the console shows {name}")
        check_automatic_failover(page, agent, recordings["primary-lost"]["console"])
        agent.shutdown()


if __name__ == "__main__":
    main()
