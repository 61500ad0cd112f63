"""The client side of the health model, and `aisctl state status`."""

import errno
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

import aisexec_tools.aisctl.service  # noqa: F401 - a late import would keep the mock of Handle
from aisexec_ipc.client import _refusal_text
from aisexec_ipc.status.health import (
    ClusterHealth,
    Health,
    ServiceHealth,
    durable_health,
    pack_page,
    read_pages,
)
from aisexec_tools.aisctl.main import main
from aisexec_tools.common.health import HealthUnavailable, read_health
from libais.errors import AccessError, LibraryError, VersionError, from_os_error

pytestmark = pytest.mark.tier("test")


def failing(error):
    def call(**options):
        raise error

    return call


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (LibraryError("connection refused"), r"daemon is not running on this node, or does not answer\. "),
        (VersionError("health", advice="too old"), "^too old$"),
        (AccessError("health"), "may not read"),
    ],
)
def test_missing_answer_is_explained(error, text):
    with pytest.raises(HealthUnavailable, match=text):
        read_health(SimpleNamespace(health=failing(error)))


@pytest.mark.parametrize(
    ("code", "text"), [(errno.EMFILE, "accepts no more connections"), (errno.ENOSPC, "no room in /dev/shm")]
)
def test_refused_connection_has_the_daemons_reason(monkeypatch, code, text):
    refusal = from_os_error(OSError(code, _refusal_text("amf", code)), "amf_initialize")
    monkeypatch.setattr("libais.amf_admin.Handle", failing(refusal))
    with pytest.raises(HealthUnavailable, match=text) as raised:
        read_health()
    assert "not running" not in str(raised.value)


def test_pages_from_before_a_reload_are_discarded():
    def page(name, version, left):
        services = (ServiceHealth(name, Health.HEALTHY),)
        return pack_page(ClusterHealth("demo", "alpha", True, services=services), version, left)

    answers = iter([page("old", "1", 1), page("b", "2", 0), page("a", "2", 1), page("b", "2", 0)])
    assert [one.name for one in read_pages(lambda skip: next(answers)).services] == ["a", "b"]
    assert read_pages(lambda skip: page("a", str(skip), 1)) is None


@pytest.mark.parametrize(
    ("quorate", "code", "text"), [(True, 0, "is available"), (False, 1, "on this node (no quorum)")]
)
def test_durable_state_is_unavailable_without_quorum(monkeypatch, capsys, quorate, code, text):
    health = ClusterHealth("demo", "alpha", quorate, durable=durable_health("", "", quorate=quorate))
    daemon = SimpleNamespace(health=lambda services: health)
    monkeypatch.setattr("libais.amf_admin.Handle", lambda: nullcontext(daemon))
    assert main(["state"]) == code
    assert text in capsys.readouterr().out
