"""When a request to a webhook is repeated, and what its failure is called. The clock is simulated."""

import json
from email.utils import formatdate
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from aisexec_guard import webhook
from aisexec_guard.protocol import RETRY_AFTER_MAX, Notification
from tests.harness.webhook import serving

pytestmark = pytest.mark.tier("test")

NOW = 1_800_000_000


@pytest.fixture
def hook(monkeypatch):
    """Return a webhook, whose `pauses` are those of the sender."""
    with serving() as server:
        server.pauses = pauses = []
        clock = SimpleNamespace(monotonic=lambda: sum(pauses), time=lambda: NOW, sleep=pauses.append)
        monkeypatch.setattr(webhook, "time", clock)
        monkeypatch.setattr(webhook, "signal", Mock())  # pytest's timeout needs the alarm
        for name in ("http_proxy", "https_proxy", "no_proxy"):
            monkeypatch.setenv(name, "")
        yield server


def post(url):
    return webhook.post(Notification([], {}, "", 30.0, json.dumps({}), url))


@pytest.mark.parametrize("status", [408, 429, 500, 502, 503, 504, 520, 0])
def test_passing_failure_is_retried(hook, status):
    hook.statuses = [status]
    assert (post(hook.url), len(hook.requests), hook.pauses) == ("", 2, [0.5])


@pytest.mark.parametrize("status", [308, 400, 401, 404, 501])
def test_lasting_failure_is_not_retried(hook, status):
    hook.statuses = [status]
    assert (post(hook.url), len(hook.requests)) == (f"the webhook answered with status {status}", 1)


def test_retries_end_with_the_timeout(hook):
    hook.statuses = [500] * 10
    assert (post(hook.url), hook.pauses) == ("the webhook answered with status 500", [0.5, 1, 2, 4, 8])


@pytest.mark.parametrize(
    ("header", "pause"),
    [
        ("20", 20), ("60", 60), ("1.5", 1.5), (formatdate(NOW + 45, usegmt=True), 45), ("0", 0.5),
        (formatdate(NOW - 45, usegmt=True), 0.5), ("-3", 0.5), ("nan", 0.5), ("soon", 0.5),
        ("1 Jan 99999999999 00:00:00 GMT", 0.5),
    ],
)  # fmt: skip
def test_retry_after_is_honoured(hook, header, pause):
    hook.statuses, hook.retry_after = [429], header
    assert (post(hook.url), hook.pauses) == ("", [pause])


@pytest.mark.parametrize(("header", "pauses"), [("60", [60, 60]), ("3600", []), ("9" * 9, [])])
def test_retry_after_has_a_limit(hook, header, pauses):
    hook.statuses, hook.retry_after = [429] * 10, header
    assert post(hook.url).endswith(f"asks to wait longer than RETRY_AFTER_MAX ({RETRY_AFTER_MAX:g} s)")
    assert hook.pauses == pauses


@pytest.mark.parametrize(
    ("scheme", "statuses", "problem"),
    [
        ("https", [407], "the proxy answered with status 407; check the user and password in its URL"),
        ("http", [407], "the proxy answered with status 407; check the user and password in its URL"),
        ("https", [502, 403], "the proxy answered with status 403"),
    ],
)
def test_status_of_a_proxy_is_named(hook, monkeypatch, scheme, statuses, problem):
    monkeypatch.setenv(f"{scheme}_proxy", hook.url.replace("//", "//me:SECRET@"))
    hook.statuses = list(statuses)
    assert post(f"{scheme}://127.0.0.1:{hook.server_port}/SECRET") == problem
    assert len(hook.requests) == len(statuses)


def test_malformed_proxy_is_named(hook, monkeypatch):
    monkeypatch.setenv("http_proxy", hook.url.replace("//", "/me:SECRET@"))
    assert post(hook.url) == "the URL of the webhook or of its proxy is not valid"
