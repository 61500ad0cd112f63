"""Line edits of the in-memory configuration files."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from aisexec_tools.sim.rehearsal.files import File, Files


class Edit(NamedTuple):
    """An insertion or replacement at one line."""

    line: int
    """The number of the line to replace, or after which to insert."""
    text: str
    """The new lines. An empty replacement deletes the old line."""
    replaces: bool = False
    amf: bool = False
    """True for amf.conf, False for corosync.conf."""


def edited(files: Files, edits: Iterable[Edit]) -> Files:
    """Return the files with the edits applied."""
    some = sorted(dict.fromkeys(edits), key=lambda edit: edit.line, reverse=True)
    return files._replace(
        corosync=_edited(files.corosync, [edit for edit in some if not edit.amf]),
        amf=_edited(files.amf, [edit for edit in some if edit.amf]),
    )


def _edited(file: File, edits: Sequence[Edit]) -> File:
    """Apply edits that are sorted from the last line up, so that line numbers stay valid."""
    lines = file.text.rstrip(b"\r\n").split(b"\n")
    for line, text, replaces, _ in edits:
        new = [one.encode("utf-8", "surrogateescape") for one in text.split("\n")] if text else []
        lines[line - replaces : line] = new
    return file._replace(text=b"\n".join(lines) + b"\n") if edits else file


def last_line(file: File) -> int:
    """Return the number of the file's last line."""
    return file.text.rstrip(b"\r\n").count(b"\n") + 1


def indentation(file: File, line: int, otherwise: str = "    ") -> str:
    """Return the indentation of a line, or `otherwise` if there is no such line."""
    lines = file.text.split(b"\n")
    if not 0 < line <= len(lines):
        return otherwise
    text = lines[line - 1].decode("utf-8", "surrogateescape")
    return text[: len(text) - len(text.lstrip())]
