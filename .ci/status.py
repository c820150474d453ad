"""Checks the status page in headless Chromium.

status.py <program> [<folder>]    the example `status`; the folder gets screenshots
"""

import base64
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

FLAGS = [
    "--headless",
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    # Only fatal errors, such as a sandbox that cannot start.
    "--log-level=3",
]


class Browser:
    """One page of Chromium, controlled through the DevTools protocol."""

    def __init__(self, commands: int, replies: int) -> None:
        self.commands = commands
        self.replies = replies
        self.unread = b""
        self.count = 0
        self.session: dict[str, str] = {}
        self.events: list[dict[str, Any]] = []
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        self.session = {"sessionId": session}
        for domain in ("Page", "Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")

    def call(self, method: str, **parameters: object) -> dict[str, Any]:
        self.count += 1
        command = {"id": self.count, "method": method, "params": parameters, **self.session}
        os.write(self.commands, json.dumps(command).encode() + b"\0")
        while (message := self.read()).get("id") != self.count:
            self.events.append(message)
        if "error" in message:
            raise RuntimeError(f"{method}: {message['error']}")
        result: dict[str, Any] = message["result"]
        return result

    def read(self) -> dict[str, Any]:
        while b"\0" not in self.unread:
            data = os.read(self.replies, 1 << 20)
            if not data:
                raise RuntimeError("Chromium has ended")
            self.unread += data
        text, self.unread = self.unread.split(b"\0", 1)
        message: dict[str, Any] = json.loads(text)
        return message

    def value(self, script: str) -> Any:
        return self.call("Runtime.evaluate", expression=script, returnByValue=True)["result"].get("value")

    def wait(self, script: str, expected: object) -> None:
        """Waits until the script returns the expected value."""
        deadline = time.monotonic() + 15
        while (value := self.value(script)) != expected:
            if time.monotonic() > deadline:
                raise AssertionError(f"{script} is {value!r}, not {expected!r}")
            time.sleep(0.05)

    def open(self, url: str) -> None:
        self.call("Page.navigate", url=url)
        self.wait("document.readyState", "complete")

    def resize(self, width: int) -> None:
        size = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": width < 600}
        self.call("Emulation.setDeviceMetricsOverride", **size)

    def screenshot(self, name: str) -> None:
        if len(sys.argv) > 2:
            data = self.call("Page.captureScreenshot", captureBeyondViewport=True)["data"]
            Path(sys.argv[2], f"{name}.png").write_bytes(base64.b64decode(data))


@contextmanager
def chromium() -> Iterator[Browser]:
    path = shutil.which("chromium") or sys.exit("chromium is not on the PATH")
    flags = FLAGS + ["--no-sandbox"] * (os.geteuid() == 0)
    commands, replies = os.pipe(), os.pipe()
    # Chromium reads from descriptor 3 and writes to 4.
    script = f'exec "$@" 3<&{commands[0]} 4>&{replies[1]}'
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        command = ["bash", "-c", script, "bash", path, *flags, f"--user-data-dir={folder}"]
        with subprocess.Popen(command, pass_fds=(commands[0], replies[1])) as process:
            os.close(commands[0])
            os.close(replies[1])
            try:
                yield Browser(commands[1], replies[0])
            finally:
                process.terminate()


@contextmanager
def server(program: str) -> Iterator[str]:
    """Starts the example on a free port, and returns its address."""
    with subprocess.Popen([program, "0"], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            found = re.search(r"http://[\d.:]+", process.stdout.readline())
            assert found, "the example did not print its address"
            yield found[0]
        finally:
            process.kill()


def check(browser: Browser, address: str) -> None:
    def toggle() -> None:
        urllib.request.urlopen(f"{address}/outage", data=b"", timeout=10).close()

    browser.resize(1280)
    browser.open(f"{address}/status")
    browser.wait("document.getElementById('live').textContent", "Live")
    browser.wait("document.querySelector('svg .all')?.getBBox().height > 0", True)
    browser.screenshot("wide")
    print("ok: the charts have bars")
    browser.value("document.querySelector('[data-id=\"settings orders\"]').open = true")

    toggle()
    problem = "document.querySelector('.problems')?.textContent.includes('payments: circuit open')"
    browser.wait(problem, True)
    browser.wait("document.title", "shop 1.4: Ready, with problems")
    opened = browser.value("[...document.querySelectorAll('details[open]')].map(it => it.dataset.id)")
    assert opened == ["settings orders"], f"after an update, these settings are open: {opened}"
    print("ok: the page shows an open circuit without a reload")

    browser.resize(360)
    for name in ("short", "x" * 200):
        browser.value(f"document.querySelectorAll('bdi').forEach(name => name.textContent += '{name}')")
        width = browser.value("document.documentElement.scrollWidth")
        assert width == 360, f"the page is {width} pixels wide on a phone"
    print("ok: no sideways scrolling at 360 pixels")

    browser.call("Emulation.setScriptExecutionDisabled", value=True)
    browser.open(f"{address}/status")
    assert browser.value(problem), "the page is empty without JavaScript"
    browser.screenshot("phone")
    browser.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark"}])
    browser.resize(1280)
    browser.screenshot("dark")
    print("ok: the page shows the state without JavaScript")


def faults(events: list[dict[str, Any]], address: str) -> Iterator[str]:
    """Returns the errors in the console, and the requests to other servers."""
    for event in events:
        method, parameters = event["method"], event["params"]
        if method in ("Runtime.exceptionThrown", "Runtime.consoleAPICalled", "Log.entryAdded"):
            yield json.dumps(parameters)
        elif method == "Network.requestWillBeSent":
            url = parameters["request"]["url"]
            if not url.startswith((f"{address}/", "data:")):
                yield f"a request to {url}"


with server(sys.argv[1]) as address, chromium() as browser:
    check(browser, address)
    if found := list(faults(browser.events, address)):
        sys.exit("\n".join(found))
    print("ok: no errors in the console, no requests to other servers")
