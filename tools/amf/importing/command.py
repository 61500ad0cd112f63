"""aisexec-amf import FILE: convert another cluster manager's configuration to amf.conf."""

from __future__ import annotations

import re
import sys
from typing import Final

from .reading import UnreadableError, read
from .services import Draft, write

_XML: Final = re.compile(r"^\s*<(?=[?!]?\w)", re.M)
_PCS: Final = re.compile(
    r"^\s*(?:Cluster Name:|Corosync Nodes:|Resources:|(?:Resource|Group|Clone|Master): )", re.M
)
_KEEPALIVED: Final = re.compile(r"^\s*(?:vrrp_\w+|global_defs|virtual_server)\b", re.M)
_INVISIBLE: Final = {0xA0: " ", 0: None, 0x200B: None, 0xFEFF: None}
"""Translation table for invisible characters that come from copying text out of web pages and terminals."""
_CRM: Final = re.compile(r"^.*?\b(?:primitive|group|ms|clone|property|node|rsc_defaults)\s+\S", re.M)


def main(path: str) -> int:
    """Convert the file, print the amf.conf and return the exit status."""
    name = "standard input" if path == "-" else path
    try:
        draft = translate(read(path), name)
        text = write(draft)
    except OSError as error:
        print(f"aisexec-amf: {path}: {error.strerror}", file=sys.stderr)
        return 1
    except UnreadableError as error:
        print(f"aisexec-amf: {error.problem(name)}", file=sys.stderr)
        return 1
    sys.stdout.flush()
    sys.stdout.buffer.write(text.encode("utf-8", "backslashreplace"))
    sys.stdout.buffer.flush()
    if not draft.services:
        print(f"aisexec-amf: {name}: no resource could be converted to a service", file=sys.stderr)
    if left_out := [service.name for service in draft.services if service.left_out]:
        print(f"aisexec-amf: not converted, written as comments: {', '.join(left_out)}", file=sys.stderr)
    return 0


def translate(text: str, name: str) -> Draft:
    """Detect the format of the text and convert it. Raise UnreadableError if it is invalid or unknown."""
    from .translation import Translation

    title = f"Generated from {name} by 'aisexec-amf import'."
    first = next((line.strip() for line in text.split("\n") if line.strip()), "")
    if not first:
        raise UnreadableError(0, "the file is empty", "save one: cibadmin -Q > cib.xml")
    if (
        (found := _XML.search(text))
        and not _KEEPALIVED.search(text)
        and not text[: found.start()].count("\n") > 5
    ):
        from .cib import read_cib

        start = found.end() - 1
        return Translation(read_cib(text[start:], text.count("\n", 0, start)), title).run()
    text = text.translate(_INVISIBLE)
    if _KEEPALIVED.search(text):
        from .keepalived import read_keepalived

        return read_keepalived(text, title)
    if _PCS.search(text):
        from .pcs import read_pcs

        return Translation(read_pcs(text), title).run()
    if _CRM.search(text):
        from .crmsh import read_crm

        return Translation(read_crm(text), title).run()
    raise UnreadableError(
        0, "this is not a Pacemaker or keepalived configuration",
        "save one: cibadmin -Q, pcs config, crm configure show, or keepalived.conf",
    )  # fmt: skip
