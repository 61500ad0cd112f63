"""A fake power distribution unit, and the fence agent through which both cluster managers use it.

Its timing is that of fence_ipmilan, whose `off` queries the board, sends the command, sleeps for 2 s
(`power_wait`), and queries again. Each request takes 0.33 s, which makes 3 s in all. A `status` is a single
request, and so is an `off` for a node that is already off.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from types import TracebackType

POLL = 0.01

BOARD_OFF = 3.0
"""The seconds that a management board's agent needs to power a running machine off."""
POWER_WAIT = 2.0
"""The seconds for which fence_ipmilan sleeps after its command, by default."""
BOARD_QUERY = (BOARD_OFF - POWER_WAIT) / 3
"""The seconds for one call of ipmitool. An `off` makes three: a query, the command, and another query."""

AGENT = """\
#!/bin/sh
[ "$*" != "-o metadata" ] || exec cat PLACE/metadata
# Options come on standard input, one a line: FenceAgentAPI.md of fence-agents.
while read -r line; do
    case $line in action=*) action=${line#*=} ;; plug=* | nodename=*) plug=${line#*=} ;; esac
done
cd PLACE || exit 1
[ -e query ] && [ "$action" != metadata ] && sleep "$(cat query)"
case $action in
metadata) exec cat metadata ;;
monitor | list) exit 0 ;;
status) [ -e fails ] && exit 1; [ -e "$plug.off" ] && exit 2; exit 0 ;;
on) exit 0 ;;
esac
[ -e fails ] && exit 1
[ -e slow ] && sleep "$(cat slow)"
: >"$plug.wanted"
while [ ! -e "$plug.off" ]; do sleep 0.02; done
"""

METADATA = """\
<?xml version="1.0" ?>
<resource-agent name="fence_lab" shortdesc="Outlets of a test">
<longdesc>Outlets of a test</longdesc>
<parameters>
<parameter name="action" unique="0" required="1">
<getopt mixed="-o, --action=[action]"/><content type="string" default="off"/>
<shortdesc lang="en">what to do</shortdesc>
</parameter>
<parameter name="plug" unique="0" required="1">
<getopt mixed="-n, --plug=[id]"/><content type="string"/><shortdesc lang="en">outlet</shortdesc>
</parameter>
<parameter name="nodename" unique="0" required="0">
<getopt mixed="--nodename=[name]"/><content type="string"/><shortdesc lang="en">node</shortdesc>
</parameter>
</parameters>
<actions>
<action name="on" automatic="0"/><action name="off"/><action name="reboot"/><action name="status"/>
<action name="list"/><action name="monitor"/><action name="metadata"/>
</actions>
</resource-agent>
"""

NAME = "fence_lab"


class Outlets:
    """A context manager that carries out the fence agent's requests in a thread."""

    def __init__(self, directory: Path, machines: Iterable[str], switch_off: Callable[[str], object]) -> None:
        self.directory = directory
        self._machines = list(machines)
        self._switch_off = switch_off
        self.seconds = 0.0
        """The time that the device takes for a request, which it carries out even if the agent is killed."""
        programs = directory / "sbin"
        programs.mkdir(parents=True)
        (directory / "metadata").write_text(METADATA)
        agent = programs / NAME
        agent.write_text(AGENT.replace("PLACE", str(directory)))
        agent.chmod(0o755)
        self.prepare = f"mount -t overlay -o lowerdir={programs}:/usr/sbin none /usr/sbin"
        """A boot command for each machine that makes the agent appear in /usr/sbin, where Pacemaker looks."""
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._serve, daemon=True)

    def __enter__(self) -> Outlets:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._ends.set()
        self._thread.join()

    def act_as_board(self) -> None:
        """Take as long as fence_ipmilan, whose `off` ends after its first query if the machine is off."""
        (self.directory / "query").write_text(f"{BOARD_QUERY:.3f}")
        self.seconds = BOARD_OFF - BOARD_QUERY

    def _serve(self) -> None:
        while not self._ends.wait(POLL):
            for name in self._machines:
                # If the machine is off, the agent succeeds at once. Its request must not hit the next boot.
                delay = 0.0 if self.switched_off(name) else self.seconds
                if self.is_asked(name) and self._age_of_request(name) >= delay:
                    self._switch_off(name)
                    self._file(name, "off").touch()
                    self._file(name, "wanted").unlink()

    def _file(self, name: str, what: str) -> Path:
        return self.directory / f"{name}.{what}"

    def is_asked(self, name: str) -> bool:
        """Return true if the device has a request to switch the machine off."""
        return self._file(name, "wanted").exists()

    def _age_of_request(self, name: str) -> float:
        return max(0.0, time.time() - self._file(name, "wanted").stat().st_mtime)

    def switched_off(self, name: str) -> bool:
        """Return true if the agent reports that the machine is off."""
        return self._file(name, "off").exists()

    def report_off(self, name: str) -> None:
        """Make the agent's status action report that the machine is off."""
        self._file(name, "off").touch()

    def switch_on(self, name: str) -> None:
        """Clear the machine's fenced state before it boots."""
        self._file(name, "off").unlink(missing_ok=True)

    def inject_fault(self, how: str, value: str = "") -> None:
        """Make the agent fail (`how` is "fails") or take `value` seconds ("slow") until it is repaired."""
        (self.directory / how).write_text(value)

    def repair(self) -> None:
        for how in ("fails", "slow"):
            (self.directory / how).unlink(missing_ok=True)
