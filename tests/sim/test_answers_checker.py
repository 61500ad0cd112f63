"""The checker of answers excuses only durable writes on a node that waits for all nodes."""

import pytest

from aisexec.icmap import text
from aisexec_tools.sim.checkers import answers
from aisexec_tools.sim.cluster.history import Called, Connected, History, Started, Violation

NODE = (1, 0)


def unanswered(request, keys):
    service = request.partition(".")[0]
    history = History(keys={key: text("*") for key in keys}, settled_at=5.0, ended_at=9.0, alive=(1,))
    history.records += [
        Started(0.0, NODE, 0),
        Connected(1.0, NODE, 7, service),
        Called(2.0, NODE, 7, 1, request, ()),
    ]
    return history


@pytest.fixture(autouse=True)
def _node_waits_for_all(monkeypatch):
    monkeypatch.setattr(answers, "waits_for_all", lambda *_: True)


@pytest.mark.parametrize(("call", "key"), [("ckpt.write", "ckpt.durable"), ("msg.send", "msg.durable")])
def test_durable_write_may_wait(call, key):
    assert answers.check(unanswered(call, [key])) is None


@pytest.mark.parametrize(
    ("call", "keys"),
    [
        ("ckpt.read", ["ckpt.durable"]),
        ("ckpt.write", []),
        ("msg.close", ["msg.durable"]),
        ("msg.send", ["ckpt.durable"]),
    ],
)
def test_any_other_call_must_be_answered(call, keys):
    with pytest.raises(Violation, match="gets no answer"):
        answers.check(unanswered(call, keys))
