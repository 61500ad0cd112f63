"""The IPC structures and the messages between nodes keep the formats of the previous release."""

from __future__ import annotations

import sys
from types import ModuleType

import pytest

from tests.released.formats import GONE, Formats, differences, formats, recorded

ADVICE = """
The previous release's library, nodes or journal still use the old format. Restore it, and put new data into a
new structure or message: see "Adding a field" in docs/internals/contributing.md. If only a name has changed,
or the previous release never meets the change, say why in the commit, and record it with
`python -m tests.released.formats --changed NAME...`."""


def test_released_formats_are_unchanged():
    before = recorded()
    changes = differences(before, formats())
    if changes:
        lines = [f"{name}\n    was {before[name]}\n    is  {now}" for name, now in changes.items()]
        pytest.fail("\n".join([*lines, ADVICE]), pytrace=False)


def test_each_kind_of_declaration_is_recorded():
    assert recorded().keys() >= {
        "aisexec_ipc.layouts.msg_work.JOB",
        "aisexec_ipc.layouts.msg_work.WorkRequest.PUT",
        "aisexec_ipc.layouts.msg_work.CALLS[41]",
        "aisexec.totem.wire.RING_ID",
        "aisexec.services.data.lck.codec.LCK_OP",
        "aisexec.services.data.lck.engine.Lck.id",
        "aisexec.services.fencing.messages.BOOT_REPORT",
        "aisexec.services.ledger.codec._KINDS[0]",
        "aisexec.services.ledger.facts.Hello",
        "aisexec.services.failover.amf.messages.PositionReport",
    }


SOURCE = """from __future__ import annotations
from enum import IntEnum
from struct import Struct
from aisexec_ipc.layout import U32, U64, Layout
from aisexec_ipc.structure import NamedTuple

class Function(IntEnum):
    OPEN = 0
    CLOSE = 1

class Head(NamedTuple):
    pid: U32
    nodeid: U32

class Hello(NamedTuple):
    votes: int

class Report(NamedTuple):
    unit: U32
    note: str = ""

HEAD = Layout(Head, align=0)
JOB = Struct("<QI")
KINDS = (Hello,)  # json
NAMED = {b"Report": Report}
"""


@pytest.fixture
def formats_of(monkeypatch):
    monkeypatch.setattr("aisexec_ipc.layout._namespaces", {})

    def describe(source, name="planted.codec"):
        module, found = ModuleType(name), Formats()
        module.__file__ = __file__
        monkeypatch.setitem(sys.modules, name, module)
        exec(source, vars(module))
        found.add_module(module, source)
        return found

    return describe


@pytest.mark.parametrize(
    ("old", "new", "changed"),
    [
        ('"<QI"', '"<QII"', {"JOB"}),
        ("pid: U32", "pid: U64", {"HEAD"}),
        ("pid: U32\n    nodeid: U32", "nodeid: U32\n    pid: U32", {"HEAD"}),
        ("align=0", "align=8", {"HEAD"}),
        ("CLOSE = 1", "CLOSE = 2", {"Function.CLOSE"}),
        ("    CLOSE = 1\n", "", {"Function.CLOSE"}),
        ("votes: int", "votes: int\n    more: int = 0", {"Hello"}),
        ("(Hello,)", "(Head, Hello)", {"KINDS[0]"}),
        ("unit: U32", "unit: U32\n    more: U32", {"Report"}),
        ('note: str = ""', 'note: str = "-"', {"Report.note"}),
        ("CLOSE = 1", "CLOSE = 1\n    PURGE = 2", set()),
        ("JOB =", 'TAG = Struct("<Q")\nJOB =', set()),
        ("(Hello,)", "(Hello, Head)", set()),
        ('note: str = ""', 'note: str = ""\n    more: U32 = 0', set()),
    ],
)
def test_only_changes_that_the_previous_release_would_misread_are_reported(formats_of, old, new, changed):
    assert old in SOURCE
    found = differences(formats_of(SOURCE), formats_of(SOURCE.replace(old, new)))
    assert found.keys() == {f"planted.codec.{name}" for name in changed}


def test_declaration_may_move_to_another_module_only_unchanged(formats_of):
    moved = formats_of(SOURCE.replace('"<QI"', '"<QII"'), "other.codec")
    assert differences(formats_of(SOURCE), moved) == {"planted.codec.JOB": GONE}
