"""The preview of a change shows the old and the new failover times, and the keys that decide them."""

import re

import pytest

from aisexec.main import main as aisexec
from aisexec_tools.aisctl.failover_preview import failover_preview
from aisexec_tools.aisctl.init import configuration
from aisexec_tools.aisctl.new_nodes import parse_node

FENCE = "amf {\n    fence: /bin/true\n}\n"
RAISED = "a lease of token + consensus + 1 s"


def initial(count):
    words = ["alpha=127.0.0.1", "beta=127.0.0.2", "gamma=127.0.0.3"][:count]
    return configuration("shop", list(map(parse_node, words)), takeover=False, device=None)


@pytest.fixture
def preview(tmp_path, monkeypatch):
    """Return a function that gives the cells of each row for two texts of corosync.conf."""
    (tmp_path / "authkey").write_bytes(bytes(range(256)))
    (tmp_path / "authkey").chmod(0o400)
    monkeypatch.setenv("COROSYNC_TOTEM_AUTHKEY_FILE", str(tmp_path / "authkey"))
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    monkeypatch.setenv("AISEXEC_HOSTNAME", "alpha")

    def rows(old, new):
        in_use = {"corosync.conf": old, "amf.conf": None}
        text = failover_preview(str(tmp_path / "corosync.conf"), in_use, {"corosync.conf": new})
        return {cells[0]: cells[1:] for cells in (re.split("  +", line) for line in text.splitlines()[1:-1])}

    return rows


def test_longer_token_delays_only_the_takeover(preview, tmp_path, capsys):
    new = initial(3).replace("token: 2500", "token: 5000")
    assert preview(initial(3), new) == {
        "detection": ["0.7 s (early_token)"] * 2,
        "new membership": ["0.9 s (early_token + 0.2 s)"] * 2,
        "latest takeover": ["8.3 s (lease)", f"14.5 s ({RAISED})"],
    }
    (tmp_path / "corosync.conf").write_text(new)
    (tmp_path / "amf.conf").write_text("service web {\nrun = /bin/true\n}\n")
    assert aisexec(["--explain", "-c", str(tmp_path / "corosync.conf")]) == 0
    assert "web: at most 14.5 s" in capsys.readouterr().out


def test_changed_timeout_without_an_effect_is_shown(preview):
    rows = preview(initial(3), initial(3).replace("token: 2500", "token: 2000"))
    assert rows["latest takeover"] == ["8.3 s (lease)"] * 2


def test_fence_gives_two_nodes_a_takeover(preview):
    rows = preview(initial(2), initial(2) + FENCE)
    assert rows["detection"] == ["3.0 s (token)"] * 2
    assert rows["latest takeover"] == ["by hand", "11.9 s + fencing (token + consensus, fence_delay)"]


def test_second_node_has_no_old_times(preview):
    assert preview(initial(1), initial(2))["detection"] == ["-", "3.0 s (token)"]


def test_other_changes_show_no_times(preview):
    assert preview(initial(3), initial(3).replace("to_stderr: no", "to_stderr: yes")) == {}
    assert preview(initial(2), initial(1)) == {}
    assert preview(initial(3), "totem {") == {}
