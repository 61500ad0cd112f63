"""The disk monitor's only message: a member's present fault, or that it has none."""

from __future__ import annotations

from typing import Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.service import AnomalyError
from aisexec.services.disk.faults import Fault, Kind, printable

SERVICE: Final = 27
REPORT: Final = 0


def encode(fault: Fault | None) -> bytes:
    """Return the message. Its body is empty, or has the kind, the directory, a NUL and the error."""
    body = b"" if fault is None else bytes([fault.kind]) + f"{fault.directory}\0{fault.error}".encode()
    return EXEC_HEADER.pack(ExecHeader(exec_id(SERVICE, REPORT), EXEC_HEADER.size + len(body))) + body


def decode(data: bytes) -> Fault | None:
    """Return the fault in a message. Raise AnomalyError if it is malformed."""
    if not (body := data[EXEC_HEADER.size :]):
        return None
    try:
        directory, error = body[1:].decode().split("\0")
        return Fault(Kind(body[0]), printable(directory), printable(error))
    except ValueError:
        raise AnomalyError("malformed disk report") from None
