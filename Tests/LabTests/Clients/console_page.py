"""The web console in Chromium: console_page.py URL TOKEN OLD_LEADER PID...

Kills the processes of the old leader, waits for the page to show the new one, and moves the leader with the page's own
button. URL is the console of another member. Needs nothing but Python and Chromium."""
import json
import os
import select
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request


def wait(what, condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"{what}: not within {seconds} s"
        time.sleep(0.02)
    return value


class Browser:
    """Speaks the DevTools protocol over two pipes. Chromium ends when they close, even if this program is killed."""

    def __init__(self, profile):
        theirs_in, self.commands = os.pipe()
        self.answers, theirs_out = os.pipe()
        options = ["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
                   "--remote-debugging-pipe", f"--user-data-dir={profile}", "about:blank"]
        self.process = subprocess.Popen(
            ["bash", "-c", f'exec chromium "$@" 3<&{theirs_in} 4>&{theirs_out}', "chromium", *options],
            pass_fds=(theirs_in, theirs_out), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL)
        os.close(theirs_in)
        os.close(theirs_out)
        self.last, self.received, self.session, self.faults = 0, b"", {}, []
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = {"sessionId": self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]}
        for domain in ["Page", "Runtime", "Log"]:
            self.call(f"{domain}.enable")

    def close(self):
        os.close(self.commands)
        try:
            self.process.wait(60)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()

    def call(self, method, **params):
        self.last += 1
        command = {"id": self.last, "method": method, "params": params, **self.session}
        os.write(self.commands, json.dumps(command).encode() + b"\0")
        while True:
            message = self.receive()
            if message.get("id") == self.last:
                assert "error" not in message, (method, message["error"])
                return message["result"]
            self.note(message)

    def receive(self):
        while b"\0" not in self.received:
            assert select.select([self.answers], [], [], 120)[0], "the browser does not answer"
            part = os.read(self.answers, 1 << 20)
            assert part, "the browser has ended"
            self.received += part
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def note(self, message):
        """Remembers faults of the page. A lost connection is none; what the page's security policy forbids is one."""
        method, params = message.get("method"), message.get("params", {})
        entry = params.get("entry", {})
        if (method == "Runtime.exceptionThrown" or method == "Runtime.consoleAPICalled" and params["type"] == "error"
                or entry.get("level") == "error" and entry["source"] != "network"):
            self.faults.append(params)

    def evaluate(self, expression):
        answer = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        return None if "exceptionDetails" in answer else answer["result"].get("value")

    def text(self, selector):
        return self.evaluate(f"document.querySelector({json.dumps(selector)}).innerText") or ""

    def click(self, selector):
        place = f"document.querySelector({json.dumps(selector)})"
        x, y = wait(selector, lambda: self.evaluate(
            f"(() => {{ const node = {place}; node.scrollIntoView({{block: 'center'}}); const box = "
            "node.getBoundingClientRect(); return [box.x + box.width / 2, box.y + box.height / 2]; })()"))
        for event in ["mousePressed", "mouseReleased"]:
            self.call("Input.dispatchMouseEvent", type=event, x=x, y=y, button="left", clickCount=1)

    def type(self, text):
        """With the return key at the end."""
        self.call("Input.insertText", text=text)
        for event in ["keyDown", "keyUp"]:
            self.call("Input.dispatchKeyEvent", type=event, key="Enter", windowsVirtualKeyCode=13, text="\r")


def test(page, url, token, old, processes):
    def leader():
        with urllib.request.urlopen(url + "cluster", timeout=60) as answer:
            return json.load(answer)["leader_id"]

    def shows(member):
        return page.text(".leader h3").strip() == member

    page.call("Page.navigate", url=url)
    wait("a healthy cluster", lambda: page.text("#summary h1").startswith("Healthy") and shows(old))

    for process in processes:
        os.kill(process, signal.SIGKILL)
    new = wait("a new leader", lambda: (now := leader()) != old and now)
    wait("the page shows it", lambda: shows(new))
    wait("the page names the lost host", lambda: old in page.text("#problems"))
    wait("and says what to do", lambda: "systemctl status wolfscale" in page.text("#overview"))
    wait("and shows the code", lambda: "agent_offline" in page.text("#problems"))

    button = '[data-action="switchover"]'
    wait("a member that can lead", lambda: page.text(button))
    target = page.evaluate(f"document.querySelector('{button}').dataset.member")
    page.click(button)
    wait("the page asks first", lambda: target in page.text("dialog[open] h2"))
    assert leader() == new
    page.click('dialog button[value="do"]')
    # Who only looks needs no token on the host itself. Who changes something does.
    wait("the page asks for a token", lambda: page.evaluate("document.activeElement.id") == "action-token")
    page.type(token)
    wait("the page says who leads", lambda: page.text("dialog .result").startswith(f"{target} leads."))
    assert leader() == target
    page.click('dialog button[value="cancel"]')
    wait("the page shows it", lambda: shows(target))
    assert not page.faults, page.faults


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        browser = Browser(profile)
        try:
            test(browser, *sys.argv[1:4], [int(process) for process in sys.argv[4:]])
        finally:
            browser.close()
    print("fine", end="")
