"""Alerts and hooks in amf.conf."""

from __future__ import annotations

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.machine import Machine
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.canonical import as_text
from aisexec.config.types.cluster import Alert, EventKind, Hook, LocalState
from aisexec.services.configuration.definitions.document import document_of, unpack_document
from tests.harness.failover import described

WEB = "service web {\n run = /bin/web\n%s}\n"


def problems_of(text, machine=None):
    problems = Problems()
    build_cluster(parse(text.encode(), "amf.conf", problems), [Node(1, "192.0.2.1", "a")], problems, machine)
    return "\n".join(map(str, problems.found))


def test_alerts_and_hooks_are_parsed_distributed_and_change_no_component():
    hooks = "on_change = /bin/c\n on_active = /bin/a 1\n hook_user = u\n"
    hooks += "on_active_user = v:w\n hook_timeout = 2s\n"
    alerts = """\ufeffalert = "https://example.com/a#b"\r
        alert = /bin/page {x}
        alert mail {
            run = /bin/mail
            recipient = a
            recipient = "b c"
            environment = x=1 y="2 3"
            events = quorum, service_failed
            timeout = 1min
        }
    """
    cluster, plain = described(alerts + WEB % hooks, 2), described(WEB % "", 2)
    events = tuple(map(EventKind, ("service_failed", "service_unknown", "quorum_lost", "quorum_regained")))
    env = ("x", "1"), ("y", "2 3")
    assert cluster.alerts == (
        Alert("alert-1", url="https://example.com/a#b"),
        Alert("alert-2", ("/bin/page", "{x}")),
        Alert("mail", ("/bin/mail",), recipients=("a", "b c"), env=env, events=events, timeout=60),
    )
    active, change = Hook(LocalState.ACTIVE, ("/bin/a", "1"), "v:w", 2), Hook(None, ("/bin/c",), "u", 2)
    assert cluster.groups[0].hooks == (active, change)
    assert cluster.units == plain.units
    document = document_of(cluster)
    assert unpack_document(document.data, document.fingerprint).cluster == cluster
    assert "alerts" not in as_text(plain)
    assert " format=" not in as_text(cluster)
    assert "hooks" not in as_text(plain)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("alert: https://h/SECRET", "write alert = URL"),
        ("webhook = https://h/SECRET", "write alert = URL"),
        ("alert = ftp://h/SECRET", "not a valid URL"),
        ("alert = slak+https://h/SECRET", "did you mean 'slack'"),
        ("alert = slack+ftp://h/SECRET", "not a valid URL"),
        ("alert = https://h:SECRET/", "not a valid URL"),
        ("alert = https://h/SECRET\u200b", "invisible"),
        ("alert = h/SECRET", "begins with https://"),
        ("alert =", "not valid"),
        ("alert = /bin/page SECRET > /tmp/x", "no shell runs"),
        ("alert a {\n}", "exactly one destination"),
        ("alert a {\n run = /bin/x\n recipient: SECRET\n}", "write recipient = ..."),
        ("alert a {\n run = /bin/x\n environment = a=b SECRET\n}", "not a variable assignment"),
        ("alert a {\n run = /bin/x\n events = node_lots\n}", "did you mean 'node_lost'"),
        ("alert a {\n run = /bin/x\n header = A: SECRET\n}", "only to an alert with 'webhook'"),
        ("alert a {\n webhook = http://h/\n header = SECRET\n}", "NAME: VALUE"),
        ("alert = /bin/x\n" * 33, "more than 32"),
        ("alert = /bin/x " + "SECRET" * 2000, "longer than"),
        ("service b {\n run = /bin/x\n notify_master = /bin/y\n}", "write on_active = /bin/y"),
        ("service b {\n run = /bin/x\n on_failed_user = u\n}", "without a hook"),
        ("service b {\n run = /bin/x\n alert = https://h/SECRET\n}", "outside the service"),
    ],
    ids=lambda text: text[:40],
)
def test_mistake_is_explained_without_the_secret(text, expected):
    found = problems_of(f"{text}\n{WEB % ''}")
    assert expected in found
    assert "SECRET" not in found


def test_readable_file_with_secrets_and_alerts_without_services_are_warned_of():
    public = Machine(is_public=lambda path: True)
    assert "chmod 600 amf.conf" in problems_of("alert = https://h/x\n" + WEB % "", public)
    assert not problems_of("alert = /bin/page\n" + WEB % "", public)
    assert "only if the file defines a service" in problems_of("alert = /bin/page\n")
