"""`aisctl node add` names the scripts that the new node needs, and the timeouts of three nodes."""

from __future__ import annotations

import os
import re
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from aisexec_tools.aisctl import membership, scripts
from aisexec_tools.aisctl.init import configuration
from aisexec_tools.aisctl.main import main
from aisexec_tools.aisctl.new_nodes import copy_commands, parse_node
from aisexec_tools.aisctl.scripts import own_scripts
from tests.harness.pages import ROOT

NODES = "nodelist {\n node {\n nodeid: 1\n name: alpha\n ring0_addr: 192.0.2.1\n }\n}\n"


def script(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("#!/bin/sh\n")
    path.chmod(0o755)
    return str(path)


def test_command_names_and_copies_the_scripts_of_the_earlier_postgresql_recipe(tmp_path, monkeypatch, capsys):
    page = (ROOT / "tests/drop_in/copied/amf.conf").read_text()
    own = [script(tmp_path / name) for name in ("sbin/power-off", "pg_ctl", "follow-primary")]
    texts = {
        "corosync.conf": f"{NODES}amf {{\n    fence: {own[0]}\n}}\n",
        "amf.conf": page.replace("/etc/corosync", str(tmp_path)),
    }
    state = SimpleNamespace(files=texts.items(), path=str(tmp_path / "corosync.conf"))
    monkeypatch.setattr(membership, "Files", lambda: nullcontext(SimpleNamespace(state=lambda: state)))
    monkeypatch.setattr(membership, "confirm_and_apply", lambda *_: ({}, "Applied."))
    assert main(["node", "add", "gamma=192.0.2.3", "--yes"]) == 0
    shown = capsys.readouterr().out
    assert f"gamma needs these scripts, which the configuration names: {', '.join(own)}\n" in shown
    assert f"/amf.conf {own[1]} {own[2]} root@192.0.2.3:{tmp_path}/\n" in shown
    assert f"scp -p {own[0]} root@192.0.2.3:{tmp_path}/sbin/\n" in shown


def test_only_directories_outside_the_package_are_created(tmp_path):
    (tmp_path / "ais").mkdir()
    (tmp_path / "ais").chmod(0o750)
    paths = ["/etc/corosync/corosync.conf", f"{tmp_path}/ais/authkey", f"{tmp_path}/unknown/hook"]
    assert copy_commands(paths, parse_node("gamma=2001:db8::3")) == [
        f"scp -p {paths[0]} 'root@[2001:db8::3]:/etc/corosync/'",
        f"ssh root@2001:db8::3 'mkdir -p -m 750 {tmp_path}/ais'",
        f"scp -p {paths[1]} 'root@[2001:db8::3]:{tmp_path}/ais/'",
        f"ssh root@2001:db8::3 'mkdir -p -m 700 {tmp_path}/unknown'",
        f"scp -p {paths[2]} 'root@[2001:db8::3]:{tmp_path}/unknown/'",
    ]


def test_scripts_are_found_wherever_a_line_can_name_them(tmp_path, monkeypatch):
    monkeypatch.setattr(scripts, "LOCAL_PATH", str(tmp_path))
    monkeypatch.setattr(scripts, "OCF_ROOT", str(tmp_path))
    lines = {
        "hook": "on_active={}",
        "with space": 'alert = "{}" now',
        "argument": "check = /bin/sh -c '{} || exit 1'",
        "bare": "cleanup = bare --all",
        "resource.d/shop/app": "agent = ocf:shop:app port=80",
    }
    paths = [script(tmp_path / name) for name in lines]
    text = "\n".join(line.format(path) for line, path in zip(lines.values(), paths, strict=True))
    assert own_scripts([text, text]) == paths


def test_packaged_shared_and_other_files_are_left_out(tmp_path):
    os.mkfifo(tmp_path / "fifo")
    (tmp_path / "key").write_bytes(b"secret")
    text = f"""
        # prepare = {script(tmp_path / "old")}
        run = {script(tmp_path / "disk/start")} {tmp_path}/fifo {tmp_path}/key {tmp_path}/missing {tmp_path}
        mount = /dev/drbd0 {tmp_path}/disk
        check = /usr/bin/ldd "unclosed
        agent = ocf:heartbeat:pgsql
    """
    assert own_scripts([text]) == []


def keys_of(text):
    return re.findall(r"^    (?:early_token|lease|token|token_coefficient): \d+$", text, re.M)


@pytest.mark.parametrize(
    ("count", "device", "own_key", "is_printed"),
    [
        (2, None, "", True),
        (2, "witness", "", True),
        (2, None, "token: 10000", False),
        (1, None, "", False),
        (3, None, "", False),
    ],
)
def test_third_node_brings_the_timeouts_of_init(monkeypatch, capsys, count, device, own_key, is_printed):
    nodes = [parse_node(f"node{number}=192.0.2.{number}") for number in range(1, count + 2)]
    before, after = (configuration("shop", one, takeover=False, device=device) for one in (nodes[:-1], nodes))
    texts = {"corosync.conf": before.replace("totem {", f"totem {{\n{own_key}"), "amf.conf": None}
    state = SimpleNamespace(files=texts.items(), path="/missing/corosync.conf")
    monkeypatch.setattr(membership, "Files", lambda: nullcontext(SimpleNamespace(state=lambda: state)))
    monkeypatch.setattr(membership, "confirm_and_apply", lambda *_: ({}, "Applied."))
    assert main(["node", "add", f"{nodes[-1].name}={nodes[-1].addresses[0]}", "--yes"]) == 0
    printed = keys_of(capsys.readouterr().out)
    assert bool(printed) == is_printed
    assert printed in ([], keys_of(after))
