"""A cause survives a connection whose other end is older than release 1.12.0."""

import json

import pytest

from aisexec_guard.codec import decode_report, encode, encode_without_causes
from aisexec_guard.protocol import Addressed, Mounted, MountsProbed, Notice, Ran, StopFailed, Stopped

KILLED = "db: killed to release its disk: sh (7)"
UNMOUNTED = "db: unmounted to release its disk: /mnt/a: b"
REJECTED = "The guard does not understand the executive: malformed message"
BIND = "/mnt is a bind mount that a stop removes and no start restores: make it a mount step"
NO_DEVICE = "192.0.2.1/24: there is no network device eth9"
UNSTOPPED = "db cannot be stopped: web uses it; it is busy; my app cannot be stopped: no answer"
SURVIVORS = "aisexec-guard has killed: sleep"

CASES = [
    (Notice(KILLED, component="db", killed="sh (7)"), {"text": KILLED}),
    (Notice(UNMOUNTED, component="db", unmounted="/mnt/a: b"), {"text": UNMOUNTED}),
    (Notice(REJECTED, is_rejection=True), {"text": REJECTED}),
    (Notice(f"web: stop failed: {KILLED}"), {"text": f"web: stop failed: {KILLED}"}),
    (Notice(f"web: stop failed: {REJECTED}"), {"text": f"web: stop failed: {REJECTED}"}),
    (MountsProbed(1, BIND, is_unrestored_bind=True), {"number": 1, "obstacle": BIND}),
    (Addressed(1, NO_DEVICE, lacks_device=True), {"number": 1, "problem": NO_DEVICE}),
    (Stopped(1, "a.service has not stopped", True), {"number": 1, "problem": "a.service has not stopped"}),
    (Mounted(1, "mount.nfs: timed out"), {"number": 1, "problem": "mount.nfs: timed out"}),
    (StopFailed(UNSTOPPED, ["db", "my app"]), {"problem": UNSTOPPED}),
    (
        Ran(1, 0, False, SURVIVORS, "sleep"),
        {"number": 1, "status": 0, "timed_out": False, "output": SURVIVORS},
    ),
]


@pytest.mark.parametrize(("report", "members"), CASES)
def test_report_has_the_form_of_release_1_11_and_is_read_back(report, members):
    line = encode_without_causes(report)
    assert json.loads(line) == {"do": type(report).__name__, **members}
    assert decode_report(line) == report


def test_older_executive_finds_the_survivors_in_the_output():
    assert json.loads(encode_without_causes(Ran(1, 0, False, "fine", "sleep")))["output"] == SURVIVORS


@pytest.mark.parametrize(
    "report",
    [Notice(KILLED), MountsProbed(1, BIND), Addressed(1, NO_DEVICE), StopFailed(UNSTOPPED, []),
     Ran(1, 0, False, SURVIVORS)],
)  # fmt: skip
def test_text_is_not_searched_if_the_fields_are_present(report):
    assert decode_report(encode(report)) == report
