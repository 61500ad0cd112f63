"""The preview of a change names the services that start, stop and restart, and the changes that are unsafe.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.options import ExecutiveOptions, Reconfiguration
from aisexec.config.types.quorum import DeviceOptions, QuorumOptions
from aisexec.services.configuration.distribution import codec
from aisexec.services.configuration.distribution.messages import Action, Change, File
from aisexec.services.configuration.distribution.preview import dangers, service_changes
from tests.harness.failover import described
from tests.harness.simulated import FAST

BOTH = "service db {\n run = /bin/db\n check = /bin/ok\n}\nservice web {\n run = /bin/web\n after = db\n}\n"


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("service db", "# comment\nservice db", {}),
        ("/bin/db", "/bin/db -v", {"db": Action.RESTART, "web": Action.MAY_RESTART}),
        ("/bin/ok", "/bin/fine", {"db": Action.UPDATE}),
        ("after = db", "after = db\n migration_threshold = 9", {"web": Action.UPDATE}),
        ("after = db", "after = db\n nodes = beta", {"web": Action.MAY_MOVE}),
        ("service web", "service www", {"web": Action.STOP, "www": Action.START}),
    ],
)
def test_effect_on_the_services(old, new, expected):
    found = service_changes(described(BOTH, 2), described(BOTH.replace(old, new), 2), {})
    assert {one.service: one.action for one in found} == expected


AWARE = "run = /bin/a\n amf_aware = yes\n address = 192.0.2.50/24"
REPLICA = "agent = ocf:pacemaker:Stateful state=/bin/a\n standby = 1\n address = 192.0.2.50/24"


@pytest.mark.parametrize(
    ("lines", "old", "new", "expected"),
    [
        ("run = /bin/a\n copies = 2", "/bin/a", "/bin/b", True),
        ("run = /bin/a\n copies = all", "run = /bin/a", "unit = a.service", True),
        (AWARE, "/bin/a", "/bin/b", True),
        (REPLICA, "/bin/a", "/bin/b", True),
        (AWARE, ".50", ".51", True),  # any change restarts an AMF-aware program
        (REPLICA, ".50", ".51", False),
        ("run = /bin/a", "/bin/a", "/bin/b", False),
        ("run = /bin/a\n copies = all\n nodes = beta", "/bin/a", "/bin/b", False),
        ("run = /bin/a\n copies = 2\n check = /bin/ok", "/bin/ok", "/bin/fine", False),
        ("run = /bin/a\n run = /bin/b\n copies = 2", "run = /bin/b", "", False),
    ],
)
def test_preview_says_when_all_copies_restart_together(lines, old, new, expected):
    text = f"service web {{\n {lines}\n}}\n"
    (change,) = service_changes(described(text, 2), described(text.replace(old, new), 2), {})
    assert ("all copies restart together" in change.reason) == expected


def test_change_that_loses_quorum_or_encryption_is_refused():
    pair = ExecutiveOptions(True, QuorumOptions(expected_votes=2, two_node=True), encrypted=True)
    trio = replace(pair, quorum=QuorumOptions(expected_votes=3), addresses=dict.fromkeys((1, 2, 3), ""))
    assert not list(dangers(pair, Reconfiguration(FAST, trio), [1, 2]))
    assert "1 of the 2 votes" in next(dangers(pair, Reconfiguration(FAST, trio), [1]))
    with_device = replace(trio, quorum=replace(trio.quorum, expected_votes=5, device=DeviceOptions(2)))
    assert not list(dangers(with_device, Reconfiguration(FAST, trio), [1, 2, 3]))
    assert "device's vote" in next(dangers(with_device, Reconfiguration(FAST, trio), [1, 2]))
    assert "encryption off" in next(dangers(pair, Reconfiguration(FAST, replace(pair, encrypted=False)), [1]))


def test_any_text_survives_the_encoding_and_any_damage_is_a_value_error():
    change = Change((File("amf.conf", "\ufeff\udce9\r\n\0"), File("corosync.conf", None)))
    body = codec.pack(change)
    assert codec.unpack(Change, body) == change
    for bad in (*(body[:size] for size in range(len(body))), codec.pack((1, 2)), codec.pack(None)):
        with pytest.raises(ValueError, match="malformed Change"):
            codec.unpack(Change, bad)
