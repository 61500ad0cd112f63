"""A private D-Bus with a minimal fake systemd that follows org.freedesktop.systemd1(5)."""

import socket
import subprocess
import threading
from contextlib import suppress
from dataclasses import dataclass
from itertools import count

from jeepney import (
    DBusAddress,
    HeaderFields,
    MessageType,
    message_bus,
    new_error,
    new_method_return,
    new_signal,
)
from jeepney.io.blocking import open_dbus_connection

from tests.harness.wait import wait_until

NAME = "org.freedesktop.systemd1"
PATH = "/org/freedesktop/systemd1"
CONFIGURATION = """\
<busconfig>
  <type>session</type>
  <listen>unix:path={path}</listen>
  <limit name="max_replies_per_connection">128</limit> <!-- as on the system bus -->
  <policy context="default">
    <allow send_destination="*" eavesdrop="true"/>
    <allow eavesdrop="true"/>
    <allow own="*"/>
  </policy>
</busconfig>
"""


class Bus:
    """Runs a private dbus-daemon."""

    def __init__(self, directory):
        self._socket = directory / "bus"
        self._configuration = directory / "bus.conf"
        self._configuration.write_text(CONFIGURATION.format(path=self._socket))
        self.address = f"unix:path={self._socket}"
        self.start()

    def start(self):
        self._socket.unlink(missing_ok=True)
        self.process = subprocess.Popen(["dbus-daemon", f"--config-file={self._configuration}", "--nofork"])
        wait_until(self._is_listening, 20, "the bus")

    def _is_listening(self):
        with socket.socket(socket.AF_UNIX) as client:
            return client.connect_ex(str(self._socket)) == 0

    def stop(self):
        self.process.terminate()
        self.process.wait()


@dataclass
class Unit:
    name: str
    state: str = "inactive"
    job: int = 0
    result: str = "success"
    starts_as: str = "active"
    job_result: str = "done"
    is_slow: bool = False
    """If true, the unit's jobs complete only when the test calls `Systemd.finish`."""

    @property
    def path(self):
        escaped = "".join(c if c.isalnum() else f"_{ord(c):02x}" for c in self.name)
        return f"{PATH}/unit/{escaped}"


class Systemd:
    """A fake systemd that answers in its own thread until `go` is called."""

    def __init__(self, address, *units):
        self.units = {unit.name: unit for unit in units}
        self.calls = []
        """The manager methods that were called, with their arguments."""
        self._address = address
        self._jobs = count(1)
        self.connect()

    def connect(self):
        """Connect to the bus. After `go`, this simulates a re-executed systemd."""
        self._bus = open_dbus_connection(self._address, auth_timeout=20)
        self._bus.send_and_get_reply(message_bus.RequestName(NAME))
        self._thread = threading.Thread(target=self._serve, args=(self._bus,), daemon=True)
        self._thread.start()

    def disconnect(self):
        self._bus.sock.shutdown(2)
        self._thread.join()
        self._bus.close()

    def _serve(self, bus):
        with suppress(OSError):  # `go` shuts the socket down.
            while True:
                message = bus.receive()
                if message.header.message_type is MessageType.method_call:
                    bus.send(self._answer(message))
                    self._run_jobs()

    def _answer(self, message):
        fields = message.header.fields
        member, path = fields[HeaderFields.member], fields[HeaderFields.path]
        if member == "Get":
            return self._property(message, path, message.body[1])
        self.calls.append((member, *message.body))
        if member == "Subscribe":
            return new_method_return(message)
        unit = self.units.get(message.body[0])
        if member == "LoadUnit":
            unit = unit or self.units.setdefault(message.body[0], Unit(message.body[0]))
            return new_method_return(message, "o", (unit.path,))
        if unit is None:
            return new_error(message, f"{NAME}.NoSuchUnit", "s", (f"Unit {message.body[0]} not found.",))
        unit.job = next(self._jobs)
        unit.wanted = unit.starts_as if member == "StartUnit" else "inactive"
        return new_method_return(message, "o", (f"{PATH}/job/{unit.job}",))

    def _property(self, message, path, name):
        unit = next(unit for unit in self.units.values() if unit.path == path)
        values = {
            "ActiveState": ("s", unit.state),
            "Job": ("(uo)", (unit.job, f"{PATH}/job/{unit.job}")),
            "Result": ("s", unit.result),
        }
        return new_method_return(message, "v", (values[name],))

    def _run_jobs(self):
        for unit in list(self.units.values()):
            if unit.job and not unit.is_slow and hasattr(unit, "wanted"):
                self.finish(unit)

    def finish(self, unit):
        """Complete the unit's job and send the signals for it."""
        job, unit.job = unit.job, 0
        unit.state = unit.wanted
        body = job, f"{PATH}/job/{job}", unit.name, unit.job_result
        self._bus.send(new_signal(DBusAddress(PATH, NAME, f"{NAME}.Manager"), "JobRemoved", "uoss", body))
        self._signal_change(unit)

    def set_state(self, name, state, job=0, result="success"):
        """Change the unit's state without a request from a client."""
        unit = self.units[name]
        unit.state, unit.job, unit.result = state, job, result
        self._signal_change(unit)

    def _signal_change(self, unit):
        changed = {
            "ActiveState": ("s", unit.state),
            "Job": ("(uo)", (unit.job, f"{PATH}/job/{unit.job}" if unit.job else "/")),
        }
        where = DBusAddress(unit.path, NAME, "org.freedesktop.DBus.Properties")
        self._bus.send(new_signal(where, "PropertiesChanged", "sa{sv}as", (f"{NAME}.Unit", changed, [])))
