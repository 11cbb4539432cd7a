"""Checks what the web console shows in a state."""

import base64
import re
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from states import State

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "Tests/LabTests/Clients"))
from console_page import Browser, wait

# The parts that the console words itself. The others repeat the agent's sentences.
OWN_PARTS = ["#banners", "#members", "#charts", "#jobs", "#safety"]
CLUSTER_WORDS = re.compile(r"\b(term|voter?|learner|LSN|leader|replica|site site|undefined|null|NaN)\b")


@contextmanager
def chromium() -> Iterator[Browser]:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        browser = Browser(profile)
        try:
            browser.call("Emulation.setDeviceMetricsOverride", width=1100, height=900, deviceScaleFactor=1, mobile=False)
            yield browser
            assert not browser.faults, browser.faults
        finally:
            browser.close()


def mismatches(page: Browser, state: State) -> list[str]:
    found = [f"{selector} should match {pattern!r}, but is {page.text(selector)!r}"
             for selector, pattern in state.shows.items() if not re.search(pattern, page.text(selector), re.DOTALL)]
    found += [f"{selector} has the word {word[0]!r}"
              for selector in OWN_PARTS if (word := CLUSTER_WORDS.search(page.text(selector)))]
    if not re.search(r"History of .*\d:\d\d", page.text("#history"), re.DOTALL):
        found.append("the timeline is empty")
    if line := re.search(r"(GET|POST) /.*|.* in term .*", page.text("#history")):
        found.append(f"the timeline has {line[0]!r}")
    moves = page.evaluate("[...document.querySelectorAll('[data-site]')].map(button => button.dataset.action).join()")
    if moves != state.offers:
        found.append(f"the page offers {moves!r} instead of {state.offers!r}")
    return found


def check(page: Browser, url: str, state: State, seconds: int) -> None:
    page.call("Page.navigate", url="about:blank")
    page.call("Page.navigate", url=url)
    try:
        wait(state.name, lambda: not mismatches(page, state), seconds)
    except AssertionError as error:
        raise AssertionError("\n".join([str(error), *mismatches(page, state), *map(str, page.faults)])) from None


def screenshot(page: Browser, path: Path) -> None:
    size = page.call("Page.getLayoutMetrics")["cssContentSize"]
    image = page.call("Page.captureScreenshot", captureBeyondViewport=True, clip=size | {"scale": 1})
    path.write_bytes(base64.b64decode(image["data"]))
