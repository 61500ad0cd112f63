"""The fence device of the lab: a server on the bridges, which the agent guest/fence_lab calls."""

from __future__ import annotations

import socketserver
import threading
from collections.abc import Sequence

from tests.vm.machine import Guest
from tests.vm.switch import Switch

PORT = 7400


class PowerSwitch(socketserver.ThreadingTCPServer):
    """Answers a line `ACTION GUEST` with the guest's state. GUEST is a name or a number.

    Guests reach it over eth1, so they can fence each other while the cable of eth0 is cut.
    """

    daemon_threads = True

    def __init__(self, switch: Switch, guests: Sequence[Guest]) -> None:
        self.fenced: list[str] = []
        """The name of the guest in each request to power one off or to reboot it."""
        self.is_broken = False
        """While this is true, every request fails."""
        self._guests = guests
        self._acting = threading.Lock()
        with switch.inside():
            super().__init__(("", PORT), _Request)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def act(self, sender: str, action: str, plug: str) -> str:
        """Carry out a request from the address `sender`, and return the answer."""
        guest = next((each for each in self._guests if plug in (each.name, str(each.number))), None)
        with self._acting:
            # A request that arrives while its sender is being fenced must not take the survivor with it.
            if self.is_broken or any(sender in each.addresses and not each.is_on for each in self._guests):
                return "failed"
            if action == "monitor":
                return "ready"
            if guest is None or action not in ("on", "off", "reboot", "status"):
                return "unknown action or plug"
            if action in ("off", "reboot"):
                guest.note(f"fenced by {sender}")
                guest.cut_power()
                self.fenced.append(guest.name)
            if action in ("on", "reboot"):
                guest.power_on()
            return "on" if guest.is_on else "off"

    def close(self) -> None:
        self.is_broken = True
        self.shutdown()
        self.server_close()


class _Request(socketserver.StreamRequestHandler):
    server: PowerSwitch

    def handle(self) -> None:
        action, _, plug = self.rfile.readline(256).decode().strip().partition(" ")
        self.wfile.write(f"{self.server.act(self.client_address[0], action, plug)}\n".encode())
