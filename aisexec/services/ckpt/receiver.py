"""Getting a checkpoint that others have: see aisexec.services.ckpt.transfer for how it goes.

All nodes that lack it listen to every answer, whoever has asked; the lowest of them asks.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence

from aisexec.services.base import AnomalyError, Context
from aisexec.services.ckpt.limits import CKPT_FETCH_BYTES, CKPT_FETCH_IDS_BYTES, CKPT_HELD_BYTES_MAX
from aisexec.services.ckpt.messages import CKPT_OP, Function
from aisexec.services.ckpt.ops import OPERATIONS, patched
from aisexec.services.ckpt.state import Checkpoint, Section, Table, merged
from aisexec.services.ckpt.transfer import Entry, Piece, Summary, Tag, pack_fetch
from aisexec_ipc.layout import Buffer


class Incoming:
    """How far this node is with one checkpoint."""

    def __init__(self, checkpoint: Checkpoint) -> None:
        self._checkpoint = checkpoint
        self.has_index = False
        """The sections are known, and kept up to date; of some the data is missing."""
        self.announced = False
        """The others have been told that everything is here."""
        self._tag: Tag | None = None
        """The question whose answer is under way."""
        self._held: list[tuple[int, int, bytes]] = []
        """Operations since the question for the list: function, node, message."""
        self._held_bytes = 0
        self._listed: dict[bytes, Section] = {}
        self._missing: deque[bytes] = deque()
        self._asked: list[tuple[bytes, Section] | None] = []
        self._pieces: dict[int, bytearray] = {}

    @property
    def is_done(self) -> bool:
        """Nothing is missing."""
        while self._missing and not self._lacks(self._missing[0]):
            self._missing.popleft()
        return self.has_index and not self._missing

    def _lacks(self, key: bytes) -> bool:
        section = self._checkpoint.sections.get(key)
        return section is not None and section.data is None

    def restart(self) -> None:
        """Answers that were under way will not be completed; what is here remains good."""
        self._stop_listing()
        self._stop_fetching()
        self.announced = False

    # The list of sections.

    def list_asked(self, tag: Tag) -> None:
        """From here on operations have to be kept."""
        if not self.has_index and self._tag is None:
            self._tag = tag

    def hold(self, function: int, nodeid: int, message: bytes) -> None:
        """An operation on a checkpoint whose sections are not known yet."""
        if self._tag is None:
            return  # the list will be of a later moment
        self._held_bytes += len(message)
        if self._held_bytes > CKPT_HELD_BYTES_MAX:
            self._stop_listing()
        else:
            self._held.append((function, nodeid, message))

    def _stop_listing(self) -> None:
        self._tag = None
        self._held, self._held_bytes, self._listed = [], 0, {}

    def add_entries(self, tag: Tag, entries: Iterable[Entry]) -> None:
        """A part of the list."""
        if tag != self._tag or self.has_index:
            return
        for entry in entries:
            section = Section(self._known(entry), entry.size, entry.expiration)
            section.last_update, section.revision = entry.last_update, entry.revision
            self._listed[entry.key] = section
        if len(self._listed) > self._checkpoint.attributes.max_sections:
            self._stop_listing()
            raise AnomalyError("a list of more sections than the checkpoint may have")

    def _known(self, entry: Entry) -> Buffer | None:
        """The section's data, if it has not changed since we had it."""
        previous = self._checkpoint.previous
        section = previous.sections.get(entry.key) if previous is not None else None
        if not entry.size:
            return b""
        if section is None or section.revision != entry.revision or section.size != entry.size:
            return None
        return bytes(section.data) if isinstance(section.data, bytearray) else section.data

    def end_list(self, tag: Tag, summary: Summary) -> None:
        """All sections are known: what was kept is carried out."""
        if tag != self._tag or self.has_index:
            return
        checkpoint, held = self._checkpoint, self._held
        before = checkpoint.version
        checkpoint.sections = self._listed
        checkpoint.used = sum(section.size for section in self._listed.values())
        checkpoint.next_section = summary.next_section
        checkpoint.last_update = max(summary.last_update, checkpoint.last_update)
        checkpoint.version = dict(summary.version)
        self.has_index = True
        self._stop_listing()
        for function, nodeid, message in held:
            *_, serial, time = CKPT_OP.struct.unpack_from(message)
            OPERATIONS[function](checkpoint, message, nodeid, serial, time)
        checkpoint.version = merged((checkpoint.version, before))
        self._missing.extend(key for key, section in checkpoint.sections.items() if section.data is None)

    # Their data.

    def next_keys(self) -> list[bytes]:
        """Sections to ask for next."""
        keys: list[bytes] = []
        size = ids = 0
        for key in self._missing:
            if self._lacks(key):
                size += self._checkpoint.sections[key].size
                ids += len(key) + 2
                if keys and (size > CKPT_FETCH_BYTES or ids > CKPT_FETCH_IDS_BYTES):
                    break
                keys.append(key)
        return keys

    def data_asked(self, tag: Tag, keys: Sequence[bytes]) -> None:
        """From here on partial writes to these sections have to be kept."""
        if not self.has_index or self._tag is not None:
            return
        self._tag, self._held_bytes = tag, 0
        for key in keys:
            section = self._checkpoint.sections.get(key)
            if section is None or section.data is not None:
                self._asked.append(None)
            else:
                section.log = []
                self._asked.append((key, section))

    def note(self, size: int) -> None:
        """An operation of so many bytes was carried out, and perhaps kept for a section on its way."""
        if self._tag is not None:
            self._held_bytes += size
            if self._held_bytes > CKPT_HELD_BYTES_MAX:
                self._stop_fetching()

    def _stop_fetching(self) -> None:
        for asked in self._asked:
            if asked is not None:
                asked[1].log = None
        self._asked, self._pieces = [], {}
        self._tag, self._held_bytes = None, 0

    def add_pieces(self, tag: Tag, pieces: Iterable[Piece]) -> None:
        """A part of the data."""
        if tag != self._tag:
            return
        for piece in pieces:
            asked = self._asked[piece.ordinal] if piece.ordinal < len(self._asked) else None
            if asked is None or asked[1].log is None or self._checkpoint.sections.get(asked[0]) != asked[1]:
                continue  # it is here, or was deleted or written as a whole since
            data = self._put_together(piece)
            if data is not None:
                self._complete(asked[1], data)

    def _put_together(self, piece: Piece) -> Buffer | None:
        """The whole section, if this was its last piece."""
        if piece.offset == 0 and len(piece.data) == piece.total:
            return piece.data
        known = self._pieces.setdefault(piece.ordinal, bytearray())
        if piece.offset != len(known) or len(known) + len(piece.data) > piece.total:
            raise AnomalyError(f"piece at {piece.offset} of a section of which {len(known)} bytes are here")
        known += piece.data
        return self._pieces.pop(piece.ordinal) if len(known) == piece.total else None

    def _complete(self, section: Section, data: Buffer) -> None:
        assert section.log is not None
        for offset, patch in section.log:
            data = patched(data, offset, patch)
        if len(data) != section.size:
            raise AnomalyError(f"a section of {len(data)} bytes that should have {section.size}")
        section.data, section.log = data, None

    def end_data(self, tag: Tag) -> None:
        """The answer is complete; what could not be used is asked for again."""
        if tag == self._tag:
            self._stop_fetching()


class Receiver:
    """Asks for what this node lacks, one question at a time."""

    def __init__(self, context: Context, table: Table, serial: Callable[[], int]) -> None:
        """serial: makes numbers for our questions."""
        self._context = context
        self._table = table
        self._serial = serial
        self.lacking: list[Checkpoint] = []
        """Not whole here, or the others have not heard yet that they are."""
        self._epoch = 0
        self.waits_for_room = False
        self._asked: Tag | None = None

    def restart(self, lacking: list[Checkpoint], epoch: int) -> None:
        """After a ring change."""
        self.lacking, self._epoch = lacking, epoch
        self._asked = None
        for checkpoint in lacking:
            assert checkpoint.incoming is not None
            checkpoint.incoming.restart()

    def answered(self, tag: Tag) -> None:
        """The last part of an answer has come."""
        if tag == self._asked:
            self._asked = None
            self.go_on()

    def go_on(self) -> None:
        """Say what has to be said next: first about what programs wait for, then what is smallest."""
        self.waits_for_room = False
        self.lacking = [one for one in self.lacking if self._table.get(one.id) is one]
        for checkpoint in sorted(self.lacking, key=lambda one: (not one.waiting, one.used, one.id)):
            incoming = checkpoint.incoming
            if incoming is None or incoming.announced:
                continue
            if incoming.is_done:
                message = pack_fetch(Function.COMPLETE, checkpoint.id, self._epoch)
                incoming.announced = self._say(message)
            elif self._asked is None and self._context.nodeid == min(checkpoint.lacking):
                self._ask(checkpoint, incoming)
            if self.waits_for_room:
                return

    def _ask(self, checkpoint: Checkpoint, incoming: Incoming) -> None:
        serial = self._serial()
        if incoming.has_index:
            keys = incoming.next_keys()
            question = pack_fetch(Function.FETCH, checkpoint.id, self._epoch, serial, keys)
        else:
            question = pack_fetch(Function.FETCH_INDEX, checkpoint.id, self._epoch, serial)
        if self._say(question):
            self._asked = (self._context.nodeid, serial)

    def _say(self, message: bytes) -> bool:
        if not self._context.multicast([message]):
            self.waits_for_room = True
            self._context.want_token()
        return not self.waits_for_room
