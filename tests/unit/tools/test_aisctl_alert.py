"""`aisctl alert test` and the notifier, with real processes, a real webhook and Pacemaker's alert agents."""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
import threading
import time
from contextlib import suppress
from pathlib import Path

import pytest

from aisexec.config.types.cluster import Alert, EventKind
from aisexec.services.failover.alerts.commands import Destination, Origin
from aisexec.services.failover.alerts.messages import Event
from aisexec_guard.notifier import format_time
from aisexec_tools.aisctl import alert
from aisexec_tools.aisctl.main import main
from tests.harness import abilities
from tests.harness.webhook import serving

pytestmark = pytest.mark.tier("test")

AGENTS = Path("/usr/share/pacemaker/alerts")
HOSTILE = "$(touch pwned) `touch pwned`; 'x' \"y\""


@pytest.fixture
def send(tmp_path, capsys, monkeypatch):
    """Return a function that tests the alerts in a text, and returns the exit status and the errors."""
    monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", str(tmp_path / "corosync.conf"))
    (tmp_path / "corosync.conf").write_text("totem {\nversion: 2\ncluster_name: shop\n}\n")

    def send(text, *arguments):
        (tmp_path / "amf.conf").write_text(text)
        status = main(["alert", "test", "--json", *arguments])
        printed = capsys.readouterr()
        assert "SECRET" not in printed.out + printed.err
        document = json.loads(printed.out)
        return status, [one["error"] for one in document.get("alerts", [document])]

    return send


def script(path, text):
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


def agent(name, tmp_path):
    if not (AGENTS / f"{name}.sample").exists():
        pytest.skip("Pacemaker's alert agents are not installed")
    shutil.copy(AGENTS / f"{name}.sample", tmp_path / name)
    (tmp_path / name).chmod(0o755)
    return str(tmp_path / name)


def deliver(one, recipient, kind, text="the text", path=os.defpath):
    event = Event("1", kind, 1_700_000_000_123_456_789, text, "web", "beta", 2)
    assert alert._deliver(Destination(one, recipient), event, Origin("shop", "alpha", {"PATH": path})) == ""


@pytest.mark.tier("ci")
def test_webhook_gets_the_event_and_is_asked_again_after_a_server_error(send):
    with serving() as hook:
        url = hook.url.replace("//", "//me:SECRET%21@")
        hook.statuses = [500]
        text = f"alert a {{\n webhook = {url}/SECRET?x={{1}}\n header = X-Token: SECRET\n}}"
        assert send(text) == (0, [""])
        (path, headers, body), again = hook.requests
        assert again == (path, headers, body)
        assert (path, headers["X-Token"]) == ("/SECRET?x={1}", "SECRET")
        assert headers["Authorization"] == "Basic bWU6U0VDUkVUIQ=="
        assert headers["Idempotency-Key"] == body["id"]
        assert (body["event"], body["cluster"]) == ("test", "shop")
        for status in (400, 307):
            hook.statuses, hook.requests = [status], []
            assert send(f"alert = {hook.url}/SECRET") == (1, [f"the webhook answered with status {status}"])
            assert len(hook.requests) == 1


@pytest.mark.tier("ci")
def test_retry_after_extends_the_timeout(send):
    with serving() as hook:
        hook.statuses, hook.retry_after = [429], "4"
        assert send(f"alert a {{\n webhook = {hook.url}\n timeout = 3s\n}}") == (0, [""])


@pytest.mark.tier("ci")
def test_endless_answer_ends_with_the_timeout(send):
    def drip():
        with server.accept()[0] as connection, suppress(OSError):
            while connection.send(b"H"):
                time.sleep(0.05)

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=drip, daemon=True).start()
        text = f"alert a {{\n webhook = http://127.0.0.1:{server.getsockname()[1]}/\n timeout = 1s\n}}"
        status, (error,) = send(text)
    assert status == 1
    assert error.endswith("timed out")


@pytest.mark.tier("ci")
def test_failures_name_their_cause_and_no_secret(send, tmp_path):
    talker = script(tmp_path / "talker", 'echo "no $CRM_alert_recipient $token $1"; exit 3')
    with serving() as hook, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        hook.statuses = [None]
        status, errors = send(f"""
            alert = {tmp_path}/missing
            alert talks {{
                run = {talker} SECRET-1
                recipient = SECRET-2
                environment = token=SECRET-3
            }}
            alert sleeps {{
                run = /bin/sleep 1000
                timeout = 100ms
            }}
            alert silent {{
                webhook = {hook.url}/SECRET
                timeout = 1s
            }}
            alert refused {{
                webhook = http://127.0.0.1:{closed.getsockname()[1]}/SECRET
                timeout = 500ms
            }}
        """)
    assert status == 1
    assert errors[0].endswith("missing cannot be started: No such file or directory")
    assert errors[1:3] == ["exited with status 3: no (not shown) (not shown) (not shown)", "timed out"]
    assert errors[3].endswith("timed out")
    assert errors[4] in ("cannot reach the webhook: Connection refused", "timed out")  # on a busy machine
    assert send("alert = /bin/true", "mail") == (1, ["there is no alert mail; the alerts are: alert-1"])


def test_command_gets_the_event_as_data_and_runs_as_its_user(send, tmp_path):
    out = tmp_path / "out"
    command = script(tmp_path / "page", f'cd {tmp_path}; printf "%s\\n" "$AISEXEC_TEXT" >out; cat >>out')
    deliver(Alert("a", (str(command),)), "", EventKind.SERVICE_FAILED, HOSTILE)
    text, body = out.read_text().splitlines()
    assert text == json.loads(body)["text"] == HOSTILE
    assert not (tmp_path / "pwned").exists()
    if abilities.has("other users"):
        errors = send("alert a {\n run = /bin/sh -c 'id -un; exit 2'\n user = nobody\n}")[1]
        assert errors == ["exited with status 2: nobody"]


def test_pacemakers_file_agent_runs_unchanged(tmp_path):
    log, env = tmp_path / "log", (("debug_exec_order", "true"),)
    one = Alert("a", (agent("alert_file.sh", tmp_path),), env=env, timestamp_format="%S.%03N")
    for kind in ("service_moved", "node_lost", "node_fenced", "quorum_lost"):
        deliver(one, str(log), EventKind(kind))
    assert [re.sub(r"^0001\.  20\.123 \(.*?\): ", "", line) for line in log.read_text().splitlines()] == [
        "Resource operation 'start' for 'web' on 'beta': the text",
        "Node 'beta' is now 'lost'",
        "Fencing the text",
        "Attribute 'quorum' on node 'beta' was updated to 'lost'",
    ]


def test_pacemakers_mail_agent_runs_unchanged(tmp_path):
    script(tmp_path / "sendmail", f'{{ echo "$@"; cat; }} >{tmp_path}/mail')
    script(tmp_path / "crm_attribute", "echo shop")
    one = Alert("a", (agent("alert_smtp.sh", tmp_path),), env=(("email_sender", "ha@example.com"),))
    deliver(one, "ops@example.com", EventKind.SERVICE_FAILED, HOSTILE, f"{tmp_path}:{os.defpath}")
    lines = (tmp_path / "mail").read_text().splitlines()
    assert lines[:3] == ["-t -r ha@example.com", "From: ha@example.com", "To: ops@example.com"]
    assert lines[4].endswith(f":20.123456 shop: Resource operation 'monitor' for 'web' on 'beta': {HOSTILE}")
    assert "CRM_alert_rc=1" in lines


def test_fractions_of_a_second_are_formatted():
    assert format_time("%N %3N %06N %%N", 1_012_345_678) == "012345678 012 012345 %N"
