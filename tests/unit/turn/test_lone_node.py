"""Tests a single-node ring, whose token never leaves the process."""

from tests.harness.simulated import formed


def test_rearmed_token_callback_does_not_spin(monkeypatch):
    """A synchronising service re-arms the callback like this while it waits for the quorum device."""
    net = formed([1])
    executive = net.nodes[1].executive
    asked = []

    def token_passed():
        asked.append(net.now)
        executive.totem.call_when_token_passed()

    monkeypatch.setattr(executive, "token_passed", token_passed)
    executive.totem.call_when_token_passed()
    net.nodes[1].carry_out()
    net.pass_time(0.1)
    assert 10 < len(asked) <= 110, "about once a millisecond"
