"""Evaluates all alert rules, and Grafana's count of writable sites, on recorded metrics.

A recording has two scrapes of each agent, some seconds apart. Prometheus gets five minutes of the healthy state, and
then 15 minutes of the recorded one. An age that grew between the two scrapes keeps growing.
"""

import json
import re
import subprocess
import tempfile
from pathlib import Path

from page import ROOT
from states import STATES, State

RULES = ROOT / "dashboards/alerts.yml"
HEALTHY_MINUTES = 5
STATE_MINUTES = 15


def parse(text: str | None) -> dict[str, float]:
    # No rule reads the API's latencies, which are half of a scrape.
    lines = (line.rpartition(" ") for line in re.findall(r"^wolfscale_(?!api_request_duration).*", text or "", re.MULTILINE))
    return {series: float(value) for series, _, value in lines} | {"up": float(text is not None)}


def condense(first: str | None, second: str | None, seconds: float) -> dict:
    """Turns two scrapes into a recording."""
    before = parse(first)
    values = parse(second)
    growing = [series for series, value in values.items()
               if series.split("{")[0].endswith("_seconds") and value - before.get(series, value) > seconds / 2]
    return {"values": values, "growing": growing}


def samples(recording: dict, site: str, series: str, start: int, count: int) -> list[str]:
    """Returns a sample for each minute from `start`, in promtool's notation."""
    metrics = recording["metrics"][site]
    if series not in metrics["values"]:
        return ["stale"] + ["_"] * (count - 1)
    value = metrics["values"][series]
    # promtool's clock starts in 1970.
    if abs(value - recording["time"]) < 86_400:
        value += 60 * start - recording["time"]
    step = 60 if series in metrics["growing"] else 0
    return [f"{value + step * minute:f}" for minute in range(count)]


def input_series(healthy: dict, recording: dict) -> list[dict]:
    found = []
    for site in recording["metrics"]:
        for series in sorted(healthy["metrics"][site]["values"] | recording["metrics"][site]["values"]):
            name, _, labels = series.removesuffix("}").partition("{")
            values = (samples(healthy, site, series, 0, HEALTHY_MINUTES)
                      + samples(recording, site, series, HEALTHY_MINUTES, STATE_MINUTES + 1))
            found.append({"series": f'{name}{{job="wolfscale",instance="{site}",{labels}}}', "values": " ".join(values)})
    return found


def expectations(state: State) -> list[dict]:
    rules = [(rule.split()[0], "topology: bridge" in rule, re.search(r"runbook: (\S+)", rule)[1])
             for rule in RULES.read_text().split("- alert: ")[1:]]
    for_clusters = [f'ALERTS{{alertname="{name}",topology="{"bridge" if is_twin else ""}"}}'
                    for name, is_twin, runbook in rules if "/docs/cluster/" in runbook]
    assert for_clusters
    firing = [alert.partition(" ") for alert in sorted(state.alerts)]
    panels = json.loads((ROOT / "dashboards/grafana-bridge.json").read_text())["panels"]
    writable = next(panel for panel in panels if panel["title"] == "Writable sites")["targets"][0]["expr"]
    expected = {
        'group by (alertname, instance) (ALERTS{alertstate="firing"})': [
            {"labels": f'{{alertname="{name}"' + (f',instance="{site}"}}' if site else "}"), "value": 1}
            for name, _, site in firing],
        " or ".join(for_clusters): [],
        writable.replace("$job", "wolfscale"): [{"labels": "{}", "value": state.writable_sites}],
    }
    return [{"expr": expression, "eval_time": f"{HEALTHY_MINUTES + STATE_MINUTES}m", "exp_samples": result}
            for expression, result in expected.items()]


def check(recordings: dict[str, dict]) -> None:
    tests = [{"name": name, "interval": "1m", "input_series": input_series(recordings["healthy"], recordings[name]),
              "promql_expr_test": expectations(state)} for name, state in STATES.items()]
    with tempfile.TemporaryDirectory() as folder:
        # A file for each state, because promtool names only the file of a failed test.
        files = [Path(folder, test["name"] + ".yml") for test in tests]
        for file, test in zip(files, tests, strict=True):
            file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [test]}))
        subprocess.run(["promtool", "test", "rules", *files], check=True)
