"""Compiles and drives the C programs of tests/c, linked to Debian's libraries or to libais."""

from __future__ import annotations

import re
import subprocess
import threading
from pathlib import Path

from libais import linking
from tests.harness.history import History, parse
from tests.harness.node import ROOT, TIMEOUT, Node
from tests.harness.wait import wait_until

SOURCES = ROOT / "tests" / "c"
BUILT = ROOT / "build" / "tests-c"
OURS = frozenset(name.lower() for name in linking.LIBRARIES.values())
"""The link names of libais, in lower case."""


def compiled(name: str, *, ours: bool = False) -> Path:
    """Return the program built from tests/c/NAME.c, and rebuild it if its source or a header is newer.

    ours: link it to libais instead of the libraries that the source names.
    """
    source = SOURCES / f"{name}.c"
    named = ["ais"] if ours else libraries(source)
    with_libais = any(library.lower() in OURS for library in named)
    program = BUILT / (f"{name}.ais" if ours else name)
    headers = Path(linking.get_include()).rglob("*.h") if with_libais else ()
    newest = max(path.stat().st_mtime for path in (source, *SOURCES.glob("*.h"), *headers))
    if not program.exists() or program.stat().st_mtime < newest:
        BUILT.mkdir(parents=True, exist_ok=True)
        flags = ["-std=gnu11", "-O2", "-g", "-Wall", "-Wextra", "-Werror"]
        places = [*linking.cflags(), *linking.libs()] if with_libais else []
        partial = program.with_suffix(f".{threading.get_native_id()}")
        subprocess.run(
            ["gcc", *flags, "-o", str(partial), str(source), *places, *(f"-l{library}" for library in named)],
            check=True,
            timeout=120,
        )
        partial.replace(program)
    return program


def libraries(source: Path) -> list[str]:
    """Return the libraries in the source's ` * Libraries:` line. The default is libcpg and libm."""
    named = re.search(r"^ \* Libraries:(.*)$", source.read_text(), re.M)
    return named[1].split() if named else ["cpg", "m"]


class HistoryProgram:
    """Runs tests/c/cpg_history.c on a node. That file describes the commands."""

    def __init__(self, node: Node, group: str, directory: Path) -> None:
        self.node = node
        self._sends = 0
        directory.mkdir(parents=True, exist_ok=True)
        self.path = directory / f"history{node.nodeid}"
        serial = 1
        while self.path.exists():
            serial += 1
            self.path = directory / f"history{node.nodeid}.{serial}"
        self.path.touch()  # Reserve the name against the next program on this node.
        self._output_path = self.path.with_name(f"{self.path.name}.out")
        with self._output_path.open("w") as output:
            self.process = node.popen(
                [compiled("cpg_history"), group, self.path],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=subprocess.STDOUT,
            )

    def output(self) -> str:
        """Return the program's output so far."""
        return self._output_path.read_text()

    def wait_output(self, word: str, timeout: float = TIMEOUT) -> str:
        """Wait for a line that starts with `word`, and return the rest of it."""

        def line() -> list[str]:
            return [line for line in self.output().splitlines() if line.split(" ")[0] == word]

        found = wait_until(line, timeout, lambda: f"{word!r} from program on {self.node}: {self.output()}")
        return found[0].partition(" ")[2]

    @property
    def pid(self) -> int:
        """The program's process id, which CPG reports too."""
        return self.process.pid

    @property
    def member(self) -> str:
        """The program's name in histories, in the form node:pid."""
        return f"{self.node.nodeid}:{self.pid}"

    def wait_ready(self) -> None:
        """Wait until the program has requested to join."""
        self.wait_output("ready")

    def command(self, text: str) -> None:
        """Send one command line to the program."""
        assert self.process.stdin is not None
        self.process.stdin.write(text + "\n")
        self.process.stdin.flush()

    def send(
        self, count: int, smallest: int, largest: int, seed: int, pause_us: int = 0, together: int = 1
    ) -> None:
        """Send `count` messages (0: until `stop_sending`), and read events after every `together`."""
        self._sends += 1
        self.command(f"send {count} {smallest} {largest} {seed} {pause_us} {together}")

    def stop_sending(self) -> None:
        """Make the program stop sending."""
        self.command("stop")

    def sent(self) -> int:
        """Return the total number of messages sent by completed send commands."""
        totals = [line.split()[1] for line in self.output().splitlines() if line.startswith("sent ")]
        return int(totals[-1]) if totals else 0

    def wait_sends_done(self, timeout: float) -> None:
        """Wait until all send commands have completed."""
        wait_until(
            lambda: self.output().count("sent ") >= self._sends,
            timeout,
            lambda: f"program on {self.node} has sent {self._sends} times: {self.output()}",
        )

    def history(self, *, complete: bool = False) -> History:
        """Return the history so far. Pass `complete` if every sent message is known to have arrived."""
        history = parse(self.path.read_text(), self.path.name)
        history.complete = complete
        if self.node.kind == "stock":
            history.may_miss = len(history.events)
        return history

    # These methods avoid parsing the history, so that polling them is cheap.

    def has_delivered(self, member: str, number: int) -> bool:
        """Return true if the program has received that message of `member`."""
        return f" D {member.replace(':', ' ')} {number} " in self.path.read_text()

    def delivered(self) -> int:
        """Return the number of messages received so far."""
        return self.path.read_text().count(" D ")

    def members(self) -> frozenset[str]:
        """Return the members in the last configuration change."""
        text = self.path.read_text()
        words = text[text.rfind(" C ") :].split(maxsplit=2)
        return frozenset(words[1].split(",")) if len(words) == 3 else frozenset()

    def quit(self) -> None:
        """Make the program leave the group, and assert that it exits successfully."""
        self.command("quit")
        self.wait_output("hash")
        assert self.process.wait(TIMEOUT) == 0, self.output()
