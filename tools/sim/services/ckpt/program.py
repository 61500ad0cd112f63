"""A simulated client of the checkpoint service. It has at most one checkpoint open at a time."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, ClassVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt
from aisexec_ipc.layouts.ckpt import CkptCreationFlag, CkptOpenFlag, CkptRequest, Vector
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import TIME_END, pack_name
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.programs.caller import Call, Caller
from aisexec_tools.sim.programs.program import Pending, Recorder, pack

SECTION_SIZE = 65_536
"""Maximum size of a section in bytes."""

SECTIONS = 32
"""Maximum number of sections of a checkpoint."""

COPIED = (b"a", b"b", b"c")
"""The sections that a follower reads after a reset. They are those that the workloads write."""

LONG = b"long"
"""The section that is only created, uploaded and read as a whole."""

PIECE_SIZE = 1000
"""The bytes of one upload or read request. The library's pieces are longer, but the daemon takes any size."""

PIECE_TIME = 0.001
"""The seconds that a reader needs for each piece. Other clients' changes are delivered meanwhile."""

GENERATED = "-"
"""In a plan, the section id that asks the service to generate one."""

FOREVER = "end"
"""In a plan, the time that means "never"."""


class CkptProgram(Caller):
    """A checkpoint client that is driven by the `ckpt.*` steps of a plan.

    A call's `about` holds the handle number and the checkpoint's name, followed by:

    * open, retain: the retention duration
    * create: section id, message, expiration time
    * write: section id, offset, message
    * overwrite: section id, message
    * store: section ids, messages. Each section is also recorded as an overwrite, for the checkers.
    * clear: section ids. Each section is also recorded as a delete.
    * first, identify: nothing
    * piece: nothing. The commit of an upload is recorded as an overwrite.
    * read, copy, delete, pin: section id
    * read pinned: section id, the data read before
    * expire: section id, expiration time

    For unlink it holds only the name. Durations and times are in nanoseconds.
    """

    service: ClassVar[str] = ckpt.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "open": "NODE PID NAME TIME: open a checkpoint with a retention of TIME seconds, or `end` (forever)",
        "close": "NODE PID",
        "unlink": "NODE PID NAME",
        "retain": "NODE PID TIME: set the retention duration",
        "create": "NODE PID SECTION SIZE TIME: lasts TIME seconds, or `end`; SECTION `-` generates an id",
        "delete": "NODE PID SECTION",
        "expire": "NODE PID SECTION TIME: set the expiration time",
        "write": "NODE PID SECTION OFFSET COUNT SIZE: write SIZE bytes at OFFSET, COUNT times",
        "overwrite": "NODE PID SECTION COUNT SIZE: replace the section with SIZE bytes, COUNT times",
        "store": "NODE PID SECTIONS COUNT SIZE: store SECTIONS, such as `a,b`, in one batch, COUNT times",
        "clear": "NODE PID SECTIONS: delete SECTIONS, such as `a,b`, in one batch",
        "first": "NODE PID: ask for the id of the oldest section",
        "identify": "NODE PID: ask to be told if a merge discards this node's changes, as a dictionary does",
        "read": "NODE PID SECTION",
        "upload": "NODE PID COUNT SIZE: replace the section `long` with SIZE bytes in pieces, COUNT times",
        "download": "NODE PID COUNT: pin the section `long` and read it in pieces, COUNT times",
        "changes": "NODE PID TIME: wait up to TIME seconds for changes, and read the sections that are named",
    }

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        super().__init__(recorder, incarnation, client, pid)
        self._number = 0
        self._name = ""
        """The name of the checkpoint that will be open once all queued calls have completed."""
        self._refused = 0
        """The handle number of the last open that failed."""
        self._followed = 0
        """The handle number for which a ticket has been requested."""
        self._ticket = 0
        self._sequence = 0

    # Plan verbs.

    def want_open(self, name: str, retention: str) -> None:
        """Open a checkpoint for reading and writing, and create it if necessary."""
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
        """Close the checkpoint but keep the connection."""
        if self._name:
            self._with("close", self._plain(CkptRequest.CHECKPOINT_CLOSE))
            self._name = ""

    def want_unlink(self, name: str) -> None:
        """Unlink a checkpoint, whether or not this client has it open."""
        layout = ckpt.CKPT_UNLINK_REQUEST
        request = pack(layout, CkptRequest.CHECKPOINT_UNLINK, layout.size, pack_name(name.encode()))
        self.call("unlink", request, name)

    def want_retain(self, time: str) -> None:
        """Set the retention duration of the open checkpoint."""
        layout, duration = ckpt.CKPT_RETENTION_REQUEST, _nanoseconds(time)
        request = pack(layout, CkptRequest.RETENTION_DURATION_SET, layout.size, duration, self._number)
        self._with("retain", request, duration)

    def want_create(self, section: str, size: str, time: str) -> None:
        """Create a section that expires `time` seconds from now."""
        key = b"" if section == GENERATED else section.encode()
        data, expiration = self.recorder.new_message(int(size)), self._expiration(time)
        request = self._creation(key, data, expiration)
        self._with("create", request, key, self.recorder.intern(data), expiration)

    def note(self, key: bytes, data: bytes) -> None:
        """Create a section that the checkpoint checkers ignore."""
        self._with("note", self._creation(key, data, TIME_END), key)

    def _creation(self, key: bytes, data: bytes, expiration: int) -> bytes:
        layout = ckpt.CKPT_SECTION_CREATE_REQUEST
        total = layout.size + len(key) + len(data)
        head = pack(
            layout,
            CkptRequest.SECTION_CREATE,
            total,
            expiration,
            len(data),
            self._number,
            len(key),
            len(data),
        )
        return head + key + data

    def want_delete(self, section: str) -> None:
        """Delete a section."""
        self._section("delete", CkptRequest.SECTION_DELETE, section, 0)

    def want_expire(self, section: str, time: str) -> None:
        """Make a section expire `time` seconds from now."""
        expiration = self._expiration(time)
        self._section("expire", CkptRequest.EXPIRATION_TIME_SET, section, expiration, expiration)

    def _section(self, what: str, request: CkptRequest, section: str, expiration: int, *about: int) -> None:
        layout, key = ckpt.CKPT_SECTION_REQUEST, section.encode()
        size = layout.size + len(key)
        head = pack(layout, request, size, expiration, self._number, len(key))
        self._with(what, head + key, key, *about)

    def want_write(self, section: str, offset: str, count: str, size: str) -> None:
        """Write `count` times at the same offset of a section."""
        key, at = section.encode(), int(offset)
        for _ in range(int(count)):
            data = self.recorder.new_message(int(size))
            vector = Vector(key, at, len(data), len(data), data)
            request = b"".join(ckpt.pack_vectors(CkptRequest.WRITE, self._number, [vector]))
            self._with("write", request, key, at, self.recorder.intern(data))

    def want_overwrite(self, section: str, count: str, size: str) -> None:
        """Overwrite a section `count` times."""
        layout, key = ckpt.CKPT_OVERWRITE_REQUEST, section.encode()
        for _ in range(int(count)):
            data = self.recorder.new_message(int(size))
            total = layout.size + len(key) + len(data)
            head = pack(layout, CkptRequest.OVERWRITE, total, len(data), self._number, len(key), len(data))
            self._with("overwrite", head + key + data, key, self.recorder.intern(data))

    def want_upload(self, count: str, size: str) -> None:
        """Overwrite the section LONG in pieces. Every piece of the data names its message."""
        for _ in range(int(count)):
            unit = self.recorder.new_message(20)
            data = unit * (int(size) // len(unit))
            layout = ckpt.CKPT_OVERWRITE_REQUEST
            request = pack(layout, CkptRequest.OVERWRITE, 0, len(data), self._number, len(LONG), len(data))
            request += LONG + data
            for offset in range(0, len(request), PIECE_SIZE):
                piece = request[offset : offset + PIECE_SIZE]
                size_of_piece = ckpt.CKPT_UPLOAD_REQUEST.size + len(piece)
                fields = size_of_piece, len(request), offset, self._number
                self._with("piece", pack(ckpt.CKPT_UPLOAD_REQUEST, CkptRequest.UPLOAD, *fields) + piece)
            commit = self._plain(CkptRequest.UPLOAD_COMMIT)
            self._with("overwrite", commit, LONG, self.recorder.intern(data))

    def want_download(self, count: str) -> None:
        """Read the section LONG in pieces. `answered` continues each read."""
        request = b"".join(ckpt.pack_vectors(CkptRequest.PIN, self._number, [Vector(LONG, 0, 0, 0)]))
        for _ in range(int(count)):
            self._with("pin", request, LONG)

    def _continue_download(self, pending: Pending, error: int, answer: bytes) -> None:
        number, name = pending.about.about[:2]
        if pending.what == "pin":
            data, is_complete = b"", False
        elif error == CsError.OK:
            result = ckpt.CKPT_READ_RESULT.unpack(answer, ckpt.CKPT_READ_RESPONSE.size)
            data = pending.about.about[3] + answer[len(answer) - result.read_size :]
            is_complete = len(data) >= result.section_size
            if is_complete:
                self.record_event("downloaded", name, data)
        else:
            data, is_complete = b"", True
        if is_complete:
            what, request = "unpin", self._plain(CkptRequest.UNPIN)
        else:
            vector = Vector(LONG, len(data), PIECE_SIZE, PIECE_SIZE)
            what = "read pinned"
            request = b"".join(ckpt.pack_vectors(CkptRequest.READ_PINNED, number, [vector]))
        self._calls += 1
        # The library finishes one call before it begins the next.
        self.todo.appendleft(Pending(what, request, Call(self._calls, (number, name, LONG, data))))
        self.busy_until = self.recorder.now + PIECE_TIME
        self.recorder.later(PIECE_TIME, self.woken)

    def _plain(self, request: CkptRequest) -> bytes:
        return pack(ckpt.CKPT_CHECKPOINT_REQUEST, request, ckpt.CKPT_CHECKPOINT_REQUEST.size, self._number)

    def want_store(self, sections: str, count: str, size: str) -> None:
        """Create or overwrite several sections with one request, as `Mapping.update` does, `count` times."""
        layout, keys = ckpt.CKPT_SECTIONS_REQUEST, tuple(sections.encode().split(b","))
        for _ in range(int(count)):
            values = [self.recorder.new_message(int(size)) for _ in keys]
            body = ckpt.pack_strings(keys) + ckpt.pack_strings(values)
            head = pack(layout, CkptRequest.STORE_SECTIONS, layout.size + len(body), self._number, len(keys))
            self._with("store", head + body, keys, tuple(map(self.recorder.intern, values)))
            self._calls += len(keys)  # `_parts` uses these call numbers

    def want_clear(self, sections: str) -> None:
        """Delete several sections with one request, as `Mapping.clear` does."""
        layout, keys = ckpt.CKPT_SECTIONS_REQUEST, tuple(sections.encode().split(b","))
        body = ckpt.pack_strings(keys)
        head = pack(layout, CkptRequest.DELETE_SECTIONS, layout.size + len(body), self._number, len(keys))
        self._with("clear", head + body, keys)
        self._calls += len(keys)

    def want_first(self) -> None:
        """Ask for the id of the oldest section, as `Mapping.popitem` does."""
        self._with("first", self._plain(CkptRequest.FIRST_SECTION))

    def want_identify(self) -> None:
        """Send IDENTIFY, as `cluster.settings` does."""
        self._with("identify", self._plain(CkptRequest.IDENTIFY))

    def event(self, event: bytes) -> None:
        """Record DISCARDED, which is the only event that this client can get."""
        assert RESPONSE_HEADER.unpack(event).id == ckpt.CkptEvent.DISCARDED
        self.record_event("discarded")

    def want_read(self, section: str) -> None:
        """Read a whole section."""
        self.look_up(section.encode(), "read")

    def look_up(self, key: bytes, what: str = "look up") -> None:
        """Read a whole section. By default the checkpoint checkers ignore the call."""
        vector = Vector(key, 0, SECTION_SIZE, SECTION_SIZE)
        self._with(what, b"".join(ckpt.pack_vectors(CkptRequest.READ, self._number, [vector])), key)

    def want_changes(self, time: str) -> None:
        """Ask what has changed. `ready` fills in the ticket and the sequence number."""
        if self._followed != self._number:
            self._followed = self._number
            self._with("follow", self._plain(CkptRequest.FOLLOW))
        size = ckpt.CKPT_CHANGES_REQUEST.size
        request = pack(ckpt.CKPT_CHANGES_REQUEST, CkptRequest.CHANGES, size, 0, 0, _nanoseconds(time))
        self._with("changes", request)

    def _with(self, what: str, request: bytes, *about: Any) -> None:
        """Queue a call on the open checkpoint, if there is one."""
        if self._name:
            self.call(what, request, self._number, self._name, *about)

    def _expiration(self, time: str) -> int:
        if time == FOREVER:
            return TIME_END
        return self.recorder.wall_time(self.incarnation[0]) + _nanoseconds(time)

    # Communication with the daemon.

    def ready(self, pending: Pending) -> Pending | None:
        """Drop a call on a checkpoint whose open has failed."""
        if pending.about.about[0] == self._refused:
            return None
        if pending.what == "changes":
            layout = ckpt.CKPT_CHANGES_REQUEST
            request = layout.unpack(pending.request)._replace(ticket=self._ticket, sequence=self._sequence)
            return pending._replace(request=layout.pack(request))
        return pending

    def on_request_read(self, pending: Pending) -> None:
        """Record the call, and each section of a batch."""
        super().on_request_read(pending)
        for part in _parts(pending):
            super().on_request_read(part)

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """Record an answer, read what a report names, and remember a failed open."""
        super().answered(pending, error, answer)
        for place, part in enumerate(_parts(pending)):
            # The response gives no reason for a section that has failed. The library would repeat it.
            is_done = error == CsError.OK and answer[RESPONSE_HEADER.size + place]
            failure = CsError.TIMEOUT if error == CsError.TIMEOUT else CsError.TRY_AGAIN
            super().answered(part, CsError.OK if is_done else failure, b"")
        if pending.what == "read pinned" or (pending.what == "pin" and error == CsError.OK):
            self._continue_download(pending, error, answer)
        if pending.what == "follow" and error == CsError.OK:
            self._ticket = ckpt.CKPT_FOLLOW_RESPONSE.unpack(answer).ticket
            self._sequence = 0
        if pending.what == "changes" and error == CsError.OK:
            self._sequence, keys = ckpt.unpack_changes(answer)
            for key in COPIED if keys is None else keys:
                self.look_up(key, "copy")
        if pending.what == "open" and error != CsError.OK:
            self._refused = pending.about.about[0]
            if self._refused == self._number:
                self._name = ""

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """Return the id for a create or first, the data for a read, and the ids or None for a report."""
        if error == CsError.OK and pending.what == "changes":
            _, keys = ckpt.unpack_changes(answer)
            return (None if keys is None else tuple(keys),)
        if error == CsError.OK and pending.what == "create":
            return (answer[ckpt.CKPT_SECTION_CREATE_RESPONSE.size :],)
        if error == CsError.OK and pending.what == "first":
            return (answer[RESPONSE_HEADER.size :],)
        if error == CsError.OK and pending.what in ("read", "look up", "copy"):
            return (answer[ckpt.CKPT_READ_RESPONSE.size + ckpt.CKPT_READ_RESULT.size :],)
        return ()


def _parts(pending: Pending) -> Iterator[Pending]:
    """If the call is a batch, yield the overwrite or delete as which each of its sections is recorded."""
    if pending.what == "store":
        handle, name, keys, messages = pending.about.about
        for number, (key, message) in enumerate(zip(keys, messages, strict=True), pending.about.number + 1):
            yield Pending("overwrite", b"", Call(number, (handle, name, key, message)))
    elif pending.what == "clear":
        handle, name, keys = pending.about.about
        for number, key in enumerate(keys, pending.about.number + 1):
            yield Pending("delete", b"", Call(number, (handle, name, key)))


def _nanoseconds(time: str) -> int:
    return TIME_END if time == FOREVER else int(float(time) * 1e9)
