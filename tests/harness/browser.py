"""Runs Debian's Chromium headless on a node's host.

As a program, this module reads JSON lines of the form [command, parameters] (DevTools protocol) and answers
each with one line. It runs in the node's network namespace, where chromedriver listens on loopback.
"""

from __future__ import annotations

import base64
import contextlib
import json
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.harness.node import Node
from tests.harness.wait import wait_until

PORT = 9515
COMMANDS = {"chromium": "chromium", "chromedriver": "chromium-driver"}
"""The Debian package of each required command."""
OPTIONS = ["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--hide-scrollbars"]


def missing() -> str:
    """Return the names of the required packages that are not installed."""
    return " ".join(package for command, package in COMMANDS.items() if shutil.which(command) is None)


class Browser:
    """A context manager that opens one page in the browser."""

    def __init__(self, node: Node, url: str) -> None:
        self._program = node.popen([sys.executable, "-m", "tests.harness.browser"], stdin=subprocess.PIPE)
        assert self._program.stdout is not None
        assert self._program.stdout.readline() == "ready\n"
        self.do("Page.navigate", url=url)

    def __enter__(self) -> Browser:
        return self

    def __exit__(self, *error: object) -> None:
        assert self._program.stdin is not None
        self._program.stdin.close()
        self._program.wait(20)

    def do(self, command: str, **parameters: Any) -> Any:
        """Run a DevTools command and return its result."""
        assert self._program.stdin is not None
        assert self._program.stdout is not None
        self._program.stdin.write(json.dumps([command, parameters]) + "\n")
        self._program.stdin.flush()
        return json.loads(self._program.stdout.readline())

    def run(self, script: str) -> Any:
        """Evaluate a JavaScript expression and return its value."""
        answer = self.do("Runtime.evaluate", expression=script, returnByValue=True)
        assert "exceptionDetails" not in answer, answer
        return answer["result"].get("value")

    def text(self) -> str:
        """Return the visible text of the page."""
        return str(self.run("document.body ? document.body.innerText : ''"))

    def wait_for(self, words: str, timeout: float = 10.0) -> None:
        """Wait until the page shows `words`, ignoring case."""
        wait_until(
            lambda: words.lower() in self.text().lower(),
            timeout,
            lambda: f"{words!r} on the page\n{self.text()}",
        )

    def resize(self, width: int, height: int = 900, *, dark: bool = False) -> None:
        """Emulate another screen size and colour scheme."""
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500}
        self.do("Emulation.setDeviceMetricsOverride", **size)
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self.do("Emulation.setEmulatedMedia", features=[scheme])

    def screenshot(self, path: Path) -> None:
        """Save a screenshot of the whole page."""
        answer = self.do("Page.captureScreenshot", captureBeyondViewport=True)
        path.write_bytes(base64.b64decode(answer["data"]))


def _ask(path: str, body: object) -> Any:
    data = json.dumps(body).encode()
    request = urllib.request.Request(f"http://127.0.0.1:{PORT}{path}", data)
    with urllib.request.urlopen(request, timeout=60) as answer:
        return json.load(answer)["value"]


@contextlib.contextmanager
def _driver() -> Iterator[str]:
    """Start chromedriver and yield the URL path of a new session."""
    process = subprocess.Popen(["chromedriver", f"--port={PORT}"], stdout=subprocess.DEVNULL)
    try:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
            options = {"args": [*OPTIONS, f"--user-data-dir={profile}"]}
            wanted = {"capabilities": {"alwaysMatch": {"goog:chromeOptions": options}}}
            for _ in range(100):
                with contextlib.suppress(OSError):
                    session = _ask("/session", wanted)["sessionId"]
                    break
                time.sleep(0.1)
            yield f"/session/{session}"
            with contextlib.suppress(OSError):
                place = f"http://127.0.0.1:{PORT}/session/{session}"
                urllib.request.urlopen(urllib.request.Request(place, method="DELETE"), timeout=10).close()
    finally:
        process.terminate()
        process.wait()


def main() -> None:
    """Serve commands until standard input is closed."""
    with _driver() as session:
        print("ready", flush=True)
        for line in sys.stdin:
            command, parameters = json.loads(line)
            answer = _ask(f"{session}/goog/cdp/execute", {"cmd": command, "params": parameters})
            print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
