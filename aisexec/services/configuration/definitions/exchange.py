"""The synchronisation step that decides whose definitions a new ring uses, and copies them if necessary."""

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from typing import Final

from aisexec.services.configuration.definitions import codec
from aisexec.services.configuration.definitions.document import EMPTY, Document, unpack_document
from aisexec.services.configuration.definitions.limits import DEFINITIONS_BYTES_MAX, PART_BYTES
from aisexec.services.configuration.definitions.messages import NO_FILE, Announce, Part, Version

NO_VERSION: Final = Version(0, NO_FILE)


class Exchange:
    """The announcements of one ring, and the winning definitions as they arrive."""

    def __init__(self, nodeid: int, own: Announce, held: Document, file: Document, *, copies: bool) -> None:
        """`copies` is True if definitions may be sent to and accepted from other nodes."""
        self._nodeid = nodeid
        self._own = own
        self._held = held
        self._file = file
        self._copies = copies
        self._is_announced = False
        self._sent = 0
        self._received = bytearray()
        self.announcements: dict[int, Announce] = {}

    def send_next(self, members: Set[int], multicast: Callable[[Sequence[bytes]], bool]) -> bool:
        """Send what the send queue has room for. Return True when this node has nothing more to send."""
        self._is_announced = self._is_announced or multicast([codec.encode(self._own)])
        if not members <= self.announcements.keys():
            return False
        if not (self._copies and self._donor == self._nodeid and self._is_copy_needed):
            return True
        while data := self._held.data[self._sent : self._sent + PART_BYTES]:
            if not multicast([codec.encode(Part(self._own.ring_seq, data))]):
                return False
            self._sent += len(data)
        return True

    def on_announce(self, sender: int, message: Announce) -> None:
        """Record a member's first announcement for this ring."""
        if message.ring_seq == self._own.ring_seq:
            self.announcements.setdefault(sender, message)

    def on_part(self, sender: int, message: Part) -> None:
        """Collect a piece of the winning definitions."""
        is_expected = self._copies and message.ring_seq == self._own.ring_seq and sender == self._donor
        if is_expected and len(self._received) + len(message.data) <= DEFINITIONS_BYTES_MAX:
            self._received += message.data

    @property
    def _donor(self) -> int | None:
        """The member whose definitions win: the newest, then those in service, then the commonest."""
        used = {n: one for n, one in self.announcements.items() if one.version != NO_VERSION}
        is_serving = any(one.quorate and not one.version.is_removal for one in used.values())
        if is_serving:
            # The members may have been reinstalled since an unconfirmed removal. It must stop no service.
            used = {n: one for n, one in used.items() if one.quorate or not one.version.is_removal}
        fingerprints = [one.version.fingerprint for one in used.values()]

        def precedence(nodeid: int) -> tuple[int, bool, int, int]:
            generation, fingerprint = used[nodeid].version
            return generation, used[nodeid].quorate, fingerprints.count(fingerprint), -nodeid

        return max(used, key=precedence, default=None)

    @property
    def _is_copy_needed(self) -> bool:
        wanted = self.winner.fingerprint
        known = ({one.version.fingerprint, one.file} for one in self.announcements.values())
        return any(wanted not in has and has != {NO_FILE} for has in known)

    @property
    def winner(self) -> Version:
        """The version that the ring uses."""
        donor = self._donor
        return NO_VERSION if donor is None else self.announcements[donor].version

    @property
    def is_removal_unconfirmed(self) -> bool:
        """True if the winner is a removal that the members know only from their state files."""
        donor = self._donor
        return donor is not None and self.winner.is_removal and not self.announcements[donor].quorate

    def winning_document(self) -> Document:
        """Return the winning definitions. Raise ValueError with the reason if this node cannot have them."""
        wanted = self.winner.fingerprint
        for document in (self._held, self._file, EMPTY):
            if document.fingerprint == wanted:
                return document
        if not self._copies:
            raise ValueError("definitions are copied only if encryption has been on since the daemon started")
        return unpack_document(bytes(self._received), wanted)
