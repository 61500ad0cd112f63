"""A transport remembers for a short time which senders use another key."""

from aisexec.net.limits import OTHER_KEY_MEMORY, REPORT_SUBJECTS_MAX
from aisexec.net.other_keys import OtherKeys


def test_sender_is_forgotten_when_its_packets_end() -> None:
    now = 0.0
    senders = OtherKeys(lambda: now)
    senders.add("192.0.2.1")
    assert "192.0.2.1" in senders
    assert "192.0.2.2" not in senders
    now += OTHER_KEY_MEMORY
    assert "192.0.2.1" not in senders


def test_number_of_senders_is_limited() -> None:
    senders = OtherKeys(lambda: 0.0)
    addresses = [f"2001:db8::{number:x}" for number in range(REPORT_SUBJECTS_MAX + 1)]
    for address in addresses:
        senders.add(address)
    assert [address for address in addresses if address not in senders] == addresses[:1]
