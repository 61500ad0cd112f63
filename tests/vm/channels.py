"""Connects to one running qemu: its monitor, the guest's consoles, and the agent in the guest."""

from __future__ import annotations

import base64
import contextlib
import itertools
import json
import selectors
import socket
import threading
from collections.abc import Callable
from typing import Any

NAMES = ("monitor", "agent", "kernel", "journal")


class GuestDown(AssertionError):
    """The guest is off, still booting, or was reset or powered off while a command ran."""


class Channels:
    """Reads all of a qemu's character devices in a thread, until qemu exits."""

    def __init__(self, log: Callable[[str], None], on_reset: Callable[[], None]) -> None:
        pairs = {name: socket.socketpair() for name in NAMES}
        self.far_ends = {name: pair[1] for name, pair in pairs.items()}
        """The sockets that qemu inherits."""
        self.boot: str | None = None
        """The agent's identifier of the current boot, or None while no agent runs."""
        self._sockets = {name: pair[0] for name, pair in pairs.items()}
        self._log = log
        self._on_reset = on_reset
        self._ids = itertools.count()
        self._replies: dict[int, tuple[int, str]] = {}
        self._changed = threading.Condition()
        self._sending = threading.Lock()
        self._reader = threading.Thread(target=self._read, daemon=True)

    def start(self) -> None:
        """Start reading. qemu must have inherited its sockets."""
        for each in self.far_ends.values():
            each.close()
        self._reader.start()

    def join(self) -> None:
        """Wait until everything that the exited qemu has written is read."""
        self._reader.join()

    def call(self, script: str, stdin: bytes, timeout: float) -> tuple[int, str]:
        """Run a script through the agent, and return its exit status and output."""
        boot, number = self.boot, next(self._ids)
        if boot is None:
            raise GuestDown(f"the guest is not up: {script}")
        request = {"boot": boot, "id": number, "script": script, "input": base64.b64encode(stdin).decode()}
        with self._sending, contextlib.suppress(OSError):  # The reader notices that qemu has exited.
            self._sockets["agent"].sendall(f"\n{json.dumps(request)}\n".encode())
        with self._changed:
            ended = self._changed.wait_for(lambda: number in self._replies or self.boot != boot, timeout)
        assert ended, f"not within {timeout:g} s: {script}"
        if number not in self._replies:
            raise GuestDown(f"the guest went down during: {script}")
        return self._replies.pop(number)

    def _read(self) -> None:
        partial = dict.fromkeys(NAMES, b"")
        with selectors.DefaultSelector() as selector:
            for name, each in self._sockets.items():
                selector.register(each, selectors.EVENT_READ, name)
            while selector.get_map():
                for key, _ in selector.select():
                    data = b""
                    with contextlib.suppress(ConnectionError):
                        data = self._sockets[key.data].recv(1 << 16)
                    if not data:
                        selector.unregister(key.fileobj)
                    *lines, partial[key.data] = (partial[key.data] + data).split(b"\n")
                    for line in lines:
                        self._on_line(key.data, line.decode(errors="replace").rstrip())
        for each in self._sockets.values():
            each.close()
        self._set_boot(None)

    def _on_line(self, name: str, line: str) -> None:
        if name in ("kernel", "journal"):
            self._log(line)
            return
        try:
            message = json.loads(line)
        except ValueError:
            return
        (self._on_monitor if name == "monitor" else self._on_agent)(message)

    def _on_monitor(self, message: dict[str, Any]) -> None:
        if "QMP" in message:
            with contextlib.suppress(OSError):
                self._sockets["monitor"].sendall(b'{"execute": "qmp_capabilities"}\n')
        elif message.get("event") in ("RESET", "WATCHDOG", "SHUTDOWN"):
            self._log(f"lab: qemu reports {message['event']}")
            # The firmware resets the machine once more when it boots, which is no second reset.
            if message["event"] == "RESET" and self.boot is not None:
                self._set_boot(None)
                self._on_reset()

    def _on_agent(self, message: dict[str, Any]) -> None:
        if "boot" in message:
            self._set_boot(message["boot"])
            return
        with self._changed:
            self._replies[message["id"]] = message["status"], message["output"]
            self._changed.notify_all()

    def _set_boot(self, boot: str | None) -> None:
        with self._changed:
            self.boot = boot
            self._changed.notify_all()
