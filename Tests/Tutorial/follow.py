"""Runs the tutorial's commands on its hosts: follow.py check|update PAGE. run.sh starts the hosts and calls this."""

import difflib
import json
import re
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from compare import copied_values, masked
from page import Step, parse, render

TIMEOUT_SECONDS = 180
# How long a report may take to match the page once its condition holds. An update then accepts the new text.
SETTLE_SECONDS = {"check": 45, "update": 8}
POLL_SECONDS = 0.3
# Commands that change nothing, so that they can be repeated.
REPORT = re.compile(r"wolfscale (status|wal inspect)|mariadb shop -e .SELECT")


class StepError(Exception):
    pass


def run(host: str, command: str) -> tuple[int, list[str]]:
    """Returns the exit status, and the lines that remain on the reader's terminal."""
    prefix = [] if host == "outside" else ["podman", "exec", "--tty", "--env", "TERM=dumb", host]
    try:
        result = subprocess.run(
            [*prefix, "bash", "-c", command],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        printed = (error.stdout or b"").decode()
        raise StepError(f"`{command}` did not end within {TIMEOUT_SECONDS} s:\n{printed}") from error
    text = re.sub(r"\x1b\[[0-9;]*[A-Za-z]", "", result.stdout.decode()).rstrip()
    return result.returncode, [line.rstrip().rpartition("\r")[2] for line in text.split("\n")] if text else []


def ask(host: str, subcommand: str) -> Any:
    _, output = run(host, f"wolfscale {subcommand} --json")
    return json.loads("".join(output))


def member_states(host: str) -> list[str]:
    return sorted(member["state"] for member in ask(host, "members")["members"])


def is_healthy(host: str) -> bool:
    cluster = ask(host, "members")
    members = cluster["members"]
    return (
        all(member["state"] == "active" for member in members)
        and any(member["writable"] for member in members)
        and not cluster["overview"].get("cause")
    )


def is_last_write_in_log(host: str) -> bool:
    """Whether the host's agent has read its site's last write, and has yet to ship it."""
    _, output = run(host, "mariadb --batch --skip-column-names --execute 'SELECT @@gtid_binlog_pos'")
    bridge = ask(host, "status")["bridge"]
    site = bridge["sites"][0]
    written = [gtid for gtid in "".join(output).split(",") if gtid.startswith(f"{site['domain']}-")]
    return any(gtid in site["capture"]["gtid"].split(",") for gtid in written) and bridge["links"][0]["behind"] > 0


def is_log_archived(host: str) -> bool:
    status = ask(host, "status")
    return bool(status["backup"]["logged_through_lsn"] >= status["log"]["committed_lsn"])


# What a page can wait for. These read JSON fields, so they still hold when an update is due because messages changed.
CONDITIONS: dict[str, Callable[[str], bool]] = {
    "healthy": is_healthy,
    "all active": lambda host: set(member_states(host)) == {"active"},
    "write in the log": is_last_write_in_log,
    "other site offline": lambda host: member_states(host) == ["active", "offline"],
    "orphans exported": lambda host: bool(ask(host, "status")["orphans"]),
    "first backup": lambda host: bool(ask(host, "status")["backup"]["restorable_until"]),
    "log archived": is_log_archived,
}


def holds(condition: str, host: str) -> bool:
    is_true = CONDITIONS[condition]
    try:
        return is_true(host)
    except (json.JSONDecodeError, TypeError):
        # The agent does not answer yet, or a section of its answer is still null.
        return False


def wait_for(condition: str, host: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds(condition, host):
        if time.monotonic() > deadline:
            status = "\n".join(run(host, "wolfscale status")[1])
            raise StepError(f'"{condition}" did not hold on {host} within {TIMEOUT_SECONDS} s:\n{status}')
        time.sleep(POLL_SECONDS)


def output_of(step: Step, settle_seconds: int) -> list[str]:
    """Runs a step. Repeats a report until it matches the page, as a reader would."""
    if step.wait:
        condition, _, host = step.wait.partition(" on ")
        wait_for(condition, host or step.host)
    deadline = time.monotonic() + (settle_seconds if REPORT.match(step.command) else 0)
    while True:
        status, output = run(step.host, step.command)
        if masked(step.abridge(output)) == masked(step.output) or time.monotonic() > deadline:
            break
        time.sleep(POLL_SECONDS)
    must_fail = any(line.startswith("ERROR ") for line in step.output)
    if (status != 0) != must_fail:
        raise StepError("\n".join([f"unexpected exit status {status}:", *output]))
    return step.abridge(output)


def follow(mode: str, page: Path) -> None:
    parts = parse(page.read_text(encoding="utf-8"))
    steps = [part for part in parts if isinstance(part, Step)]
    if not steps:
        sys.exit(f"error: {page} has no commands")
    copied: dict[str, str] = {}
    for step in steps:
        begun = time.monotonic()
        for shown, real in copied.items():
            step.command = step.command.replace(shown, real)
        title = step.lines()[0].splitlines()[0]
        try:
            output = output_of(step, SETTLE_SECONDS[mode])
            difference = list(difflib.unified_diff(masked(step.output), masked(output), "page", "run", lineterm=""))
            if difference and mode == "check":
                advice = "the output differs. If the new output is right, run Tests/Tutorial/run.sh --update"
                raise StepError("\n".join([advice, *difference]))
        except StepError as error:
            sys.exit(f"error: {page}:{step.line_number}: {title}\n{error}")
        copied |= copied_values(step.output, output)
        step.output = output
        print(f"  {'new' if difference else ' ok'}  {title} ({time.monotonic() - begun:.0f} s)")
        print("".join(f"       {line}\n" for line in difference[2:]), end="", flush=True)
    if mode == "update":
        page.write_text(render(parts), encoding="utf-8")
        print(f"Rewrote {page}. Check that its prose still fits the transcripts marked as new.")


if __name__ == "__main__":
    follow(sys.argv[1], Path(sys.argv[2]))
