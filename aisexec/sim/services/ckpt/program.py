"""A program that uses the checkpoint service: one checkpoint at a time, all of whose sections are small."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from aisexec.sim.cluster.history import Life
from aisexec.sim.programs.caller import Caller
from aisexec.sim.programs.program import Pending, Recorder, pack
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt
from aisexec_ipc.layouts.ckpt import CkptCreationFlag, CkptOpenFlag, CkptRequest, Vector
from aisexec_ipc.layouts.sa import TIME_END, pack_name

SECTION_SIZE = 65_536
"""Bytes of the longest section."""

SECTIONS = 32
"""Sections of a checkpoint."""

GENERATED = "-"
"""In a plan: a section whose id the service makes up."""

FOREVER = "end"
"""In a plan: a time that never comes."""


class CkptProgram(Caller):
    """Calls are about the program's number for the open checkpoint and its name, and then

    open: the retention duration; retain: the same; create: section id, message, expiration;
    write: section id, offset, message; overwrite: section id, message; read, delete: section id;
    expire: section id, expiration.  unlink is about the name alone.

    Durations and wall times are nanoseconds.  create has the section's id for a result, read what it read.
    """

    service: ClassVar[str] = ckpt.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "open": "NODE PID NAME TIME: a checkpoint, retained for TIME seconds after the last close, or `end`",
        "close": "NODE PID",
        "unlink": "NODE PID NAME",
        "retain": "NODE PID TIME: another retention duration",
        "create": "NODE PID SECTION SIZE TIME: for TIME seconds, or to the `end`; `-` for SECTION: any id",
        "delete": "NODE PID SECTION",
        "expire": "NODE PID SECTION TIME: another expiration time",
        "write": "NODE PID SECTION OFFSET COUNT SIZE: COUNT times SIZE bytes at one place",
        "overwrite": "NODE PID SECTION COUNT SIZE: COUNT times the whole section",
        "read": "NODE PID SECTION",
    }

    def __init__(self, recorder: Recorder, life: Life, client: int, pid: int) -> None:
        super().__init__(recorder, life, client, pid)
        self._number = 0
        self._name = ""
        """Of the checkpoint that will be open when all that is to do is done."""
        self._refused = 0
        """Number of the last checkpoint that could not be opened."""

    # What the plan wants of it.

    def want_open(self, name: str, retention: str) -> None:
        """For everything, created if it is not there."""
        if self._name:
            return
        self._number += 1
        self._name = name
        duration = _nanoseconds(retention)
        attributes = ckpt.CkptAttributes(
            SECTIONS * SECTION_SIZE, duration, SECTION_SIZE, 64, CkptCreationFlag.WR_ALL_REPLICAS, SECTIONS
        )
        flags = CkptOpenFlag.CREATE | CkptOpenFlag.READ | CkptOpenFlag.WRITE
        layout = ckpt.CKPT_OPEN_REQUEST
        request = pack(
            layout,
            CkptRequest.CHECKPOINT_OPEN,
            layout.size,
            0,
            attributes,
            self._number,
            flags,
            pack_name(name.encode()),
        )
        self._with("open", request, duration)

    def want_close(self) -> None:
        """The checkpoint, not the connection."""
        if self._name:
            layout = ckpt.CKPT_CHECKPOINT_REQUEST
            self._with("close", pack(layout, CkptRequest.CHECKPOINT_CLOSE, layout.size, self._number))
            self._name = ""

    def want_unlink(self, name: str) -> None:
        """Whether or not it has it open."""
        layout = ckpt.CKPT_UNLINK_REQUEST
        request = pack(layout, CkptRequest.CHECKPOINT_UNLINK, layout.size, pack_name(name.encode()))
        self.call("unlink", request, name)

    def want_retain(self, time: str) -> None:
        """After the last close."""
        layout, duration = ckpt.CKPT_RETENTION_REQUEST, _nanoseconds(time)
        request = pack(layout, CkptRequest.RETENTION_DURATION_SET, layout.size, duration, self._number)
        self._with("retain", request, duration)

    def want_create(self, section: str, size: str, time: str) -> None:
        """A section that lasts for `time` from now on."""
        key = b"" if section == GENERATED else section.encode()
        data, expiration = self.recorder.new_message(int(size)), self._expiration(time)
        request = self._creation(key, data, expiration)
        self._with("create", request, key, self.recorder.intern(data), expiration)

    def note(self, key: bytes, data: bytes) -> None:
        """A section of which checkers of checkpoints know nothing."""
        self._with("note", self._creation(key, data, TIME_END), key)

    def _creation(self, key: bytes, data: bytes, expiration: int) -> bytes:
        layout = ckpt.CKPT_SECTION_CREATE_REQUEST
        whole = layout.size + len(key) + len(data)
        head = pack(
            layout,
            CkptRequest.SECTION_CREATE,
            whole,
            expiration,
            len(data),
            self._number,
            len(key),
            len(data),
        )
        return head + key + data

    def want_delete(self, section: str) -> None:
        """A section."""
        self._section("delete", CkptRequest.SECTION_DELETE, section, 0)

    def want_expire(self, section: str, time: str) -> None:
        """It is to last for `time` from now on."""
        expiration = self._expiration(time)
        self._section("expire", CkptRequest.EXPIRATION_TIME_SET, section, expiration, expiration)

    def _section(self, what: str, request: CkptRequest, section: str, expiration: int, *about: int) -> None:
        layout, key = ckpt.CKPT_SECTION_REQUEST, section.encode()
        size = layout.size + len(key)
        head = pack(layout, request, size, expiration, self._number, len(key))
        self._with(what, head + key, key, *about)

    def want_write(self, section: str, offset: str, count: str, size: str) -> None:
        """At one place, again and again."""
        key, at = section.encode(), int(offset)
        for _ in range(int(count)):
            data = self.recorder.new_message(int(size))
            vector = Vector(key, at, len(data), len(data), data)
            request = b"".join(ckpt.pack_vectors(CkptRequest.WRITE, self._number, [vector]))
            self._with("write", request, key, at, self.recorder.intern(data))

    def want_overwrite(self, section: str, count: str, size: str) -> None:
        """All of a section, again and again."""
        layout, key = ckpt.CKPT_OVERWRITE_REQUEST, section.encode()
        for _ in range(int(count)):
            data = self.recorder.new_message(int(size))
            whole = layout.size + len(key) + len(data)
            head = pack(layout, CkptRequest.OVERWRITE, whole, len(data), self._number, len(key), len(data))
            self._with("overwrite", head + key + data, key, self.recorder.intern(data))

    def want_read(self, section: str) -> None:
        """All of a section."""
        self.look_up(section.encode(), "read")

    def look_up(self, key: bytes, what: str = "look up") -> None:
        """All of a section, or of a note."""
        vector = Vector(key, 0, SECTION_SIZE, SECTION_SIZE)
        self._with(what, b"".join(ckpt.pack_vectors(CkptRequest.READ, self._number, [vector])), key)

    def _with(self, what: str, request: bytes, *about: Any) -> None:
        """A call with the open checkpoint."""
        if self._name:
            self.call(what, request, self._number, self._name, *about)

    def _expiration(self, time: str) -> int:
        if time == FOREVER:
            return TIME_END
        return self.recorder.wall_time(self.life[0]) + _nanoseconds(time)

    # Between it and the executive.

    def ready(self, pending: Pending) -> Pending | None:
        """Nothing can be done with what could not be opened."""
        return None if pending.about.about[0] == self._refused else pending

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """A call has come back."""
        super().answered(pending, error, answer)
        if pending.what == "open" and error != CsError.OK:
            self._refused = pending.about.about[0]
            if self._refused == self._number:
                self._name = ""

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """See the class."""
        if error == CsError.OK and pending.what == "create":
            return (answer[ckpt.CKPT_SECTION_CREATE_RESPONSE.size :],)
        if error == CsError.OK and pending.what in ("read", "look up"):
            return (answer[ckpt.CKPT_READ_RESPONSE.size + ckpt.CKPT_READ_RESULT.size :],)
        return ()


def _nanoseconds(time: str) -> int:
    return TIME_END if time == FOREVER else int(float(time) * 1e9)
