"""In-memory copies of the two configuration files. A rehearsal never writes them back."""

from __future__ import annotations

from typing import NamedTuple


class File(NamedTuple):
    """A file's content and the name under which it is reported."""

    name: str
    text: bytes


class Files(NamedTuple):
    """The configuration that is rehearsed."""

    corosync: File
    amf: File
    is_dummy: bool = False
    """True if there is no amf.conf, so that `amf` is the dummy configuration."""


DUMMY_AMF = File(
    "amf.conf",
    b"service app {\n    run = /usr/bin/app\n    check = /usr/bin/app --check\n}\n",
)
"""A dummy service that can run on any node."""
