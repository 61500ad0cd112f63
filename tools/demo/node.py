"""One node of the demo: its daemon, its client of the replicated table, and their output so far."""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from aisexec.config.development import FOREIGN_VARIABLES
from aisexec.config.machine import NAME_VARIABLE
from aisexec.config.paths import PATH_VARIABLES
from aisexec_ipc.addresses import DIRECTORY_VARIABLE
from aisexec_tools.demo.history import History, Message
from aisexec_tools.lab import Host, Loopback, LoopbackHost, Network
from aisexec_tools.testing.cleanup import clean_up_node, make_state_directory, remove_rings

ROOT = Path(__file__).resolve().parents[2]
"""The directory that contains the packages: the checkout, its build/demo or site-packages."""

SERVICE_HOST = 100
"""The last octet of the session server's address."""

EXIT_TIMEOUT = 10.0
"""Seconds that a process gets to exit before it is killed."""

CONFIGURATION = """\
totem {{
    version: 2
    cluster_name: demo
    transport: knet
    secauth: on
    keyfile: {keyfile}
    token: 1000
    token_coefficient: 0
    interface {{
        linknumber: 0
        mcastport: {port}
    }}
}}
nodelist {{
{nodes}}}
quorum {{
    provider: corosync_votequorum
}}
system {{
    state_dir: {directory}/state
    allow_knet_handle_fallback: yes
}}
uidgid {{
    uid: {uid}
}}
logging {{
    to_stderr: no
    to_syslog: no
    to_logfile: yes
    logfile: {directory}/log
    timestamp: hires
}}
"""

SERVICES = """\
service sessions {{
    run = {python} -m libais.examples.sessions {address}
    amf_aware = yes
    directory = {root}
    nodes = node2 node3
{virtual_ip}}}
"""

NEW_RING = re.compile(r"\[TOTEM *\] (A new membership .*)")
MEMBERS = re.compile(r"\[QUORUM\] Members\[\d+\]:((?: \d+)*)")


class DemoNode:
    """Runs node `number` on its host, with its files and sockets in `directory`."""

    def __init__(
        self,
        number: int,
        network: Network | Loopback,
        hosts: Mapping[int, Host | LoopbackHost],
        directory: Path,
    ) -> None:
        self.number = number
        self.host = hosts[number]
        self.directory = directory
        make_state_directory(directory / "state")
        keyfile = directory.parent / "authkey"
        if not keyfile.exists():
            keyfile.touch(0o600)
            keyfile.write_bytes(os.urandom(256))
        nodes = "".join(
            f"    node {{\n        nodeid: {nodeid}\n        name: node{nodeid}\n"
            f"        ring0_addr: {host.address}\n    }}\n"
            for nodeid, host in hosts.items()
        )
        self.configuration = directory / "corosync.conf"
        self.configuration.write_text(
            CONFIGURATION.format(
                nodes=nodes, directory=directory, keyfile=keyfile, port=network.port, uid=os.getuid()
            )
        )
        self._environment = {
            **{name: value for name, value in os.environ.items() if name not in FOREIGN_VARIABLES},
            DIRECTORY_VARIABLE: str(directory),
            NAME_VARIABLE: f"node{number}",
            PATH_VARIABLES[0]: str(self.configuration),
        }
        self._service_address = f"{network.subnets[0]}.{SERVICE_HOST}"
        # On loopback, the active server can bind the address without a virtual IP.
        virtual_ip = f"    address = {self._service_address}/24\n" if isinstance(network, Network) else ""
        self.services = SERVICES.format(
            python=shlex.quote(sys.executable),
            root=ROOT,
            address=self._service_address,
            virtual_ip=virtual_ip,
        )
        (directory / "amf.conf").write_text(self.services)
        self.histories: list[History] = []
        self.ring_members: set[int] = set()
        self.group: set[int] = set()
        self.agreed = False
        self.updates = 0
        self.source: int | None = None
        self.delivered = 0
        self.contested: object = None
        self.state: dict[str, Any] | None = None
        self.end: dict[str, Any] | None = None
        self._executive: subprocess.Popen[bytes] | None = None
        self._program: subprocess.Popen[str] | None = None
        self._session: subprocess.Popen[str] | None = None
        self._reader: threading.Thread | None = None
        self._lines: deque[str] = deque()
        self._read = 0
        self._rest = ""

    # The daemon.

    def start(self) -> None:
        """Start the daemon on the node's host."""
        self.ring_members = set()
        with (self.directory / "output").open("ab") as output:
            self._executive = subprocess.Popen(
                self.host.enter(
                    [sys.executable, "-m", "aisexec.main", "-f", "-p", "-l", str(self.directory / "pid")]
                ),
                cwd=ROOT,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            )

    def kill(self) -> None:
        """Kill the daemon with SIGKILL. The client exits by itself when it loses its connection."""
        assert self._executive is not None
        self._executive.kill()
        self._executive.wait()
        remove_rings(self._executive.pid)
        self._executive = None
        if self._program is not None:
            self._finish(self._program)

    def stop(self) -> int:
        """Stop the daemon cleanly and return its exit status."""
        assert self._executive is not None
        process, self._executive = self._executive, None
        process.terminate()
        try:
            return process.wait(EXIT_TIMEOUT)
        except subprocess.TimeoutExpired:
            process.kill()
            return process.wait()

    @property
    def alive(self) -> bool:
        """True while the client is running."""
        return self._program is not None

    def new_lines(self) -> list[str]:
        """Return the membership messages of the daemon and the client since the last call."""
        log = self.directory / "log"
        if log.exists():
            with log.open(errors="replace") as file:
                file.seek(self._read)
                *lines, self._rest = (self._rest + file.read()).split("\n")
                self._read = file.tell()
            for line in lines:
                self._logged(line)
        lines = []
        while self._lines:
            lines.append(f"node {self.number}  {self._lines.popleft()}")
        return lines

    def _logged(self, line: str) -> None:
        if ring := NEW_RING.search(line):
            self._lines.append(f"daemon     {ring[1]}")
        elif members := MEMBERS.search(line):
            self.ring_members = {int(member) for member in members[1].split()}

    def failure(self) -> str:
        """Describe an unexpected exit of the daemon or the client, or return ""."""
        if self._executive is not None and self._executive.poll() is not None:
            return (
                f"the daemon of node {self.number} exited with status {self._executive.returncode}\n"
                + self.errors()
            )
        if self._program is not None and self._program.poll() is not None:
            return (
                f"the client on node {self.number} exited with status {self._program.returncode}\n"
                + self.errors()
            )
        return ""

    def errors(self) -> str:
        """Return the end of the error output of the daemon and the client."""
        return (self.directory / "output").read_text(errors="replace")[-2000:]

    # The client.

    def start_program(self, rate: int) -> None:
        """Start the client, which writes `rate` updates per second."""
        self.agreed = False
        self.group = set()
        with (self.directory / "output").open("ab") as output:
            self._program = subprocess.Popen(
                self.host.enter([sys.executable, "-m", "aisexec_tools.demo.kv", "--rate", str(rate)]),
                cwd=ROOT,
                env=self._environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=output,
                text=True,
            )
        history = History(self.number)
        self.histories.append(history)
        self._reader = threading.Thread(target=self._listen, args=(self._program, history), daemon=True)
        self._reader.start()

    def send_command(self, line: str) -> None:
        assert self._program is not None
        assert self._program.stdin is not None
        self._program.stdin.write(f"{line}\n")
        self._program.stdin.flush()

    def stop_program(self) -> None:
        """Ask the client to quit, and wait until it has exited."""
        if self._program is not None:
            self.send_command("quit")
            self._finish(self._program)

    def _finish(self, program: subprocess.Popen[str]) -> None:
        try:
            program.wait(EXIT_TIMEOUT)
        except subprocess.TimeoutExpired:
            program.kill()
            program.wait()
        self._program = None
        if self._reader is not None:
            self._reader.join(EXIT_TIMEOUT)
        if program.stdin is not None:
            program.stdin.close()

    def _listen(self, program: subprocess.Popen[str], history: History) -> None:
        assert program.stdout is not None
        with program.stdout:
            for line in program.stdout:
                self._on_event(json.loads(line), history)

    def _on_event(self, event: dict[str, Any], history: History) -> None:
        match event:
            case {"event": "deliver", "from": sender, "hash": text}:
                node, pid = sender
                history.delivered(Message(node, pid, text))
                self.delivered += 1
            case {"event": "view", "ring": ring, "members": members}:
                self.agreed = False
                self.group = {node for node, _ in members}
                history.changed(ring, members)
            case {"event": "agreed", "from": source, "updates": updates}:
                self.source, self.updates = source, updates
                self.agreed = True
                nodes = ", ".join(map(str, sorted(self.group)))
                self._lines.append(f"client     group is now {nodes}; agreed on a table of {updates} updates")
            case {"event": "value", "value": value}:
                self.contested = value
            case {"event": "table"}:
                self.state = event
            case {"event": "end"}:
                self.end = event

    def add_to_session(self, amount: int) -> str:
        """Send an amount through this node's session client. Return the answer, or "" if none comes."""
        if self._session is None:
            program = [sys.executable, "-m", "libais.examples.sessions_client", self._service_address]
            client, pipe = self.host.enter(program), subprocess.PIPE
            self._session = subprocess.Popen(
                client, cwd=ROOT, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, text=True
            )
        assert self._session.stdout is not None
        print(amount, file=self._session.stdin, flush=True)
        answer: str = self._session.stdout.readline()
        return answer.strip()

    def kill_server(self) -> None:
        """Kill this node's session server with SIGKILL. Its socket directory tells it from all others."""
        variable = os.fsencode(f"{DIRECTORY_VARIABLE}={self.directory}")
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError):
                is_server = b"\0libais.examples.sessions\0" in Path(f"/proc/{pid}/cmdline").read_bytes()
                if is_server and variable in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0"):
                    os.kill(int(pid), signal.SIGKILL)

    def status(self) -> str:
        """Return the output of `aisctl status` on this node. Raise RuntimeError if it shows no status."""
        program = self.host.enter([sys.executable, "-m", "aisexec_tools.aisctl", "status"])
        done = subprocess.run(
            program, cwd=ROOT, env=self._environment, capture_output=True, text=True, check=False
        )
        if not done.stdout:
            raise RuntimeError(f"aisctl status failed on node {self.number}: {done.stderr.strip()}")
        return done.stdout.rstrip()

    def close(self) -> None:
        """Kill the clients and the daemon, and stop the server."""
        for process in (self._session, self._program, self._executive):
            if process is not None and process.poll() is None:
                process.kill()
                process.wait()
        if self._executive is not None:
            remove_rings(self._executive.pid)
        clean_up_node(self.directory / "state")
