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
