"""The expiry of a certificate. The configuration check, the gateway and the status all use this wording."""

from __future__ import annotations

import re
from enum import Enum, auto
from typing import Final

from aisexec_ipc.structure import NamedTuple

WARNING_DAYS: Final = 30
DAY: Final = 24 * 3600
RELOAD: Final = "systemctl reload aisexec-gateway"


class Role(Enum):
    """What a certificate file is for."""

    SERVER = auto()
    AUTHORITY = auto()
    CLIENT = auto()


class Expiry(NamedTuple):
    """The Unix time at which the first certificate of a file expires."""

    time: int
    date: str
    """That time as text."""
    path: str
    role: Role

    def is_due(self, now: float) -> bool:
        """Return True if an operator should renew the certificate."""
        return self.time - now <= WARNING_DAYS * DAY

    def when(self, now: float) -> str:
        """Return a phrase that follows the name of the file."""
        return f"expires on {self.date}" if now <= self.time else f"expired on {self.date}"


def renewal(path: str) -> str:
    """Return how to renew the certificate in a file, as a clause that begins with a verb."""
    if client := re.fullmatch(r"client-(.*)\.crt", path.rpartition("/")[2]):
        return (
            f"run `aisctl gateway client-cert {client[1]}` on the node that has ca.key, and replace all"
            " copies of the two files; if that client no longer exists, delete them"
        )
    return (
        "run `aisctl gateway server-cert` on the node that has ca.key (or ask your own authority), copy the"
        f" new files to all nodes and a new ca.crt to all clients, and run `{RELOAD}` on each node"
    )
