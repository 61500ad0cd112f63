"""The values of a service's `environment` are removed from its output."""

import os
import socket

import pytest

from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.output import Output
from aisexec_guard.kernel.secrets import SecretFilter, secrets_in
from aisexec_guard.kernel.system_log import SystemLog
from aisexec_guard.protocol import OUTPUT_MAX

pytestmark = pytest.mark.tier("test")


def test_only_the_users_variables_are_secrets():
    env = {"SA_AMF_COMPONENT_NAME": "safComp=program", "SA_AMF_NODE": "alpha", "DSN": "Canary"}
    assert secrets_in(env) == ["Canary"]
    assert secrets_in({**env, "OCF_RESOURCE_INSTANCE": "db"}) == secrets_in({"LC_ALL": "POSIX"}) == []


def test_secrets_are_found_however_the_output_is_split():
    text = "on Canary-bird, Canary.* süß! Can\nCanaryCanary".encode()
    expected = b"on (not shown), (not shown).* (not shown) Can\n(not shown)(not shown)"
    for size in range(1, len(text) + 1):
        hidden = SecretFilter(["Canary", "Canary-bird", "süß!", "on", "", "n.*a"])
        shown = b"".join(hidden.feed(text[start : start + size]) for start in range(0, len(text), size))
        assert shown + hidden.rest() == expected


def test_secret_reaches_neither_the_system_log_nor_a_truncated_tail(tmp_path, monkeypatch):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
        daemon.bind(str(tmp_path / "log"))
        daemon.settimeout(0)
        monkeypatch.setattr(
            "aisexec_guard.kernel.output.SystemLog", lambda *given: SystemLog(*given, str(tmp_path / "log"))
        )
        output, writer = Output.open(Loop(), "web", ["Canary"])
        os.write(writer, b"no Canary\n")
        assert output.text() == "no (not shown)"
        assert daemon.recv(100) == b"<30>web: no (not shown)"
        os.write(writer, b"Canary" + b"." * (OUTPUT_MAX - 4))
        assert output.text() == "own)" + "." * (OUTPUT_MAX - 4)
        os.write(writer, b"\nlast")
        os.close(writer)
        assert output.text() == "last"
        output.close()
        assert [daemon.recv(OUTPUT_MAX).rstrip(b".") for _ in range(2)] == [b"<30>web: ", b"<30>web: last"]
