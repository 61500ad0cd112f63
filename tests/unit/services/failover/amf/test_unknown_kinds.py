"""A message of a kind that this release lacks is logged as an anomaly, and acts as `Continue`."""

import pytest

from aisexec.services.base.messages import GROUP_SERVICES
from aisexec.services.failover.amf import codec, engine
from aisexec.services.failover.amf.codec import Kind
from aisexec.services.failover.amf.header import AMF_OP, Function
from aisexec.services.failover.amf.messages import SERVICE, Continue, NotifyAgents
from aisexec.totem.types import LOG_WARNING, Log
from tests.fuzz.executive import Stage
from tests.fuzz.targets.amf_service import cluster

SENDER = 2
UNKNOWN = 999
NOTIFICATION = NotifyAgents(unit=0, operation="start", after=False, request=1)


def with_detail(message, detail):
    """Return the bytes of a message, with another value in the header field `detail`."""
    header = AMF_OP.unpack(codec.encode(message, time=5, digest=cluster().digest))
    return AMF_OP.pack(header._replace(detail=detail))


def deliver(data, monkeypatch, *, times=1):
    """Deliver a message to a new node. Return the node's warnings, and how often its scheduler has run."""
    stage = Stage(amf=cluster())
    stage.settle()
    runs = []
    schedule = engine.schedule

    def counted_schedule(table):
        runs.append(table)
        return schedule(table)

    monkeypatch.setattr(engine, "schedule", counted_schedule)
    for _ in range(times):
        stage.executive.deliver(GROUP_SERVICES, SENDER, data)
    logs = [effect for effect in stage.executive.take_effects() if isinstance(effect, Log)]
    return [text for _, priority, text in logs if priority <= LOG_WARNING], len(runs)


@pytest.mark.parametrize("kind", Kind, ids=lambda kind: kind.name)
def test_known_kind_is_no_anomaly(kind):
    codec.check_kind(Function.CONTINUE, with_detail(Continue(), kind))


def test_continue_runs_the_scheduler_without_a_warning(monkeypatch):
    warnings, scheduler_runs = deliver(with_detail(Continue(), Kind.PLAIN), monkeypatch)
    assert warnings == []
    assert scheduler_runs == 1


@pytest.mark.parametrize(
    ("function", "message"), [(Function.CONTINUE, Continue()), (Function.NOTIFY, NOTIFICATION)]
)
def test_unknown_kind_is_logged_once_and_always_acts_as_continue(function, message, monkeypatch):
    data = with_detail(message, UNKNOWN) + b"a payload of a later release"
    assert type(codec.decode(function, data)) is Continue

    (warning,), scheduler_runs = deliver(data, monkeypatch, times=3)
    assert f"node {SENDER}: message {function.value} of service {SERVICE}" in warning
    assert f"{UNKNOWN}; the message counts as Continue" in warning
    assert scheduler_runs == 3
