"""Read an input file, handling its encoding, line endings and terminal escape codes."""

from __future__ import annotations

import codecs
import re
import sys
from typing import Final

from aisexec.config.encoding import WIDE
from aisexec.config.problems import Problem, Where

SIZE_MAX: Final = 16 << 20
"""Maximum input size. The CIB of 32 nodes with 1000 resources has 8 MiB including its status section."""

_DECLARED: Final = re.compile(rb"\s*<\?xml[^>]*?encoding\s*=\s*[\"']([\w.:-]+)")
_COLOURS: Final = re.compile(r"\x1b\[[\d;]*[A-Za-z]|\x1b\(B")
_INVISIBLE: Final = {0xA0: " ", 0x202F: " ", 0: None, 0x1A: None, 0x200B: None, 0xFEFF: None}


class UnreadableError(Exception):
    """The input is invalid at `line`, or as a whole if `line` is 0."""

    def __init__(self, line: int, what: str, write: str = "") -> None:
        super().__init__(what)
        self.line = line
        self.what = what
        self.write = write

    def problem(self, file: str) -> Problem:
        return Problem(Where(file, self.line), self.what, self.write)


def read(path: str) -> str:
    """Return the text of a file, or standard input for `-`. Raise OSError or UnreadableError on failure."""
    if path == "-":
        data = sys.stdin.buffer.read(SIZE_MAX + 1)
    else:
        with open(path, "rb") as file:
            data = file.read(SIZE_MAX + 1)
    if len(data) > SIZE_MAX:
        write = "export it without the status section: cibadmin -Q -o configuration"
        raise UnreadableError(0, f"the file has more than {SIZE_MAX >> 20} MiB", write)
    text = _COLOURS.sub("", decode(data))
    return text.replace("\r\n", "\n").replace("\r", "\n")


def visible(text: str) -> str:
    """Return text without the invisible characters that come from copying out of web pages and terminals."""
    return text.translate(_INVISIBLE)


def decode(data: bytes) -> str:
    """Decode by the byte order mark, else the XML declaration, else as UTF-8. Raises UnreadableError."""
    encoding = next((name for mark, name in WIDE.items() if data.startswith(mark)), "")
    if not encoding and data[:2].count(0) == 1:  # UTF-16 without a mark: every other byte is zero
        encoding = "UTF-16-BE" if data[0] == 0 else "UTF-16-LE"
    declared = _DECLARED.match(data)
    if not encoding and declared and not data.startswith(codecs.BOM_UTF8):
        encoding = _eight_bits(declared[1].decode("ascii"))
    try:
        return data.decode(encoding or "utf-8-sig")
    except UnicodeDecodeError as error:
        if encoding:
            what = f"byte {error.start} is not valid in the file's encoding, {encoding}"
            raise UnreadableError(data.count(b"\n", 0, error.start) + 1, what, "save it as UTF-8") from None
    return _without_foreign_comments(data.decode("utf-8-sig", "surrogateescape"))


def _eight_bits(name: str) -> str:
    """Return a declared codec's name if it is ASCII-compatible, otherwise "": the file was re-encoded."""
    try:
        found = codecs.lookup(name)
        return "" if found.encode("<?xml")[0] != b"<?xml" else found.name
    except (LookupError, TypeError):
        return ""


def _without_foreign_comments(text: str) -> str:
    """Drop bytes that are not UTF-8 from comments. Raise UnreadableError for such a byte elsewhere."""
    lines = text.split("\n")
    for number, line in enumerate(lines, start=1):
        bad = next((place for place, char in enumerate(line) if "\udc80" <= char <= "\udcff"), None)
        if bad is None:
            continue
        if not re.search(r"(^|\s)[#!]", line[:bad]):
            write = "save the file as UTF-8, for example with iconv -f ISO-8859-1 -t UTF-8"
            raise UnreadableError(number, f"byte {ord(line[bad]) - 0xDC00:#04x} is not UTF-8", write)
        lines[number - 1] = line[:bad]
    return "\n".join(lines)
