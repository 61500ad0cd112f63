"""Checks that a change is applied at most once, and never if its call failed.

The data of every write in a run is unique, so it identifies its call. It must appear in at most one section.
If the call failed, it must appear in no read, and from the answer on in no section. Until then, the change
can be tentative: a merge undoes it, and it fails when it is sent again. A durable checkpoint may hold such
data while it is unreadable, until the nodes have decided which changes of a broken ring survive.
TIMEOUT is no failure: the change has been applied, but too few disks or nodes are known to have it.
"""

from __future__ import annotations

import re

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import Call, programs, serial
from aisexec_tools.sim.checkers.index import index, name
from aisexec_tools.sim.cluster.history import History, Record, Snapshot, Violation

PROPERTY = "checkpoint changes once"

_SERIALS = re.compile(rb"message (\d+) ")

_MESSAGE_AT = {"ckpt.create": 3, "ckpt.overwrite": 3, "ckpt.write": 4}
"""For each kind of call, the index of the written message in `Call.about`."""


def check(history: History) -> None:
    """Check all snapshots and all reads."""
    using = programs(history, "ckpt")
    if history.corrupted or not using:
        return
    refused: dict[int, Call] = {}
    for program in using:
        for call in program.calls.values():
            has_failed = call.answer is not None and call.answer.error not in (CsError.OK, CsError.TIMEOUT)
            if call.request in _MESSAGE_AT and has_failed:
                refused[serial(history, call.about[_MESSAGE_AT[call.request]])] = call
    for record in index(history).for_services:
        if isinstance(record, Snapshot) and record.service == "ckpt":
            _check(record, refused)
    for program in using:
        for call in program.calls.values():
            if call.request == "ckpt.read" and call.answer is not None and call.done:
                for number in _numbers(call.answer.result[0]) & refused.keys():
                    what = f"{program} reads its data at {call.until:.6f}"
                    raise _violation(number, refused[number], what, call.called)


def _numbers(data: bytes | None) -> set[int]:
    """Return the numbers of the messages that the data contains."""
    return {int(found) for found in _SERIALS.findall(data or b"")}


def _violation(number: int, call: Call, what: str, record: Record) -> Violation:
    text = f"{call.request} of message {number}, refused at {call.until:.6f}: {what}"
    return Violation(PROPERTY, text, (call.called, record))


def _check(record: Snapshot, refused: dict[int, Call]) -> None:
    goes_on = record.content.is_writable and record.moment != "leaving"
    for one in record.content.checkpoints.values():
        places: dict[int, bytes] = {}
        for key, section in one.sections.items():
            for number in _numbers(section.data):
                where = f"section {key!r} of {one.name!r} on {name(record.incarnation)} at {record.at:.6f}"
                if number in refused:
                    call = refused[number]
                    if call.until < record.at and (goes_on or not one.durable):
                        raise _violation(number, call, f"it is in {where}", record)
                if number in places:
                    what = f"message {number} is in {where}, and in section {places[number]!r}"
                    raise Violation(PROPERTY, what, (record,))
                places[number] = key
