"""Tests on real nodes what agents get from the cluster: clone variables, timeouts, order and exclusion."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.agents import replace_agent, seen_by
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.disk import is_free, made_disk
from tests.harness.wait import wait_until

AGENTS = Path("/usr/lib/ocf/resource.d/heartbeat")

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.sandboxed,
    pytest.mark.needs("loop devices"),
    pytest.mark.skipif(not (AGENTS / "Filesystem").exists(), reason="needs the package resource-agents"),
    pytest.mark.skipif(shutil.which("modprobe") is None, reason="needs modprobe, as Filesystem does"),
]

TIMEOUT = 60.0

SERVICES = """
service unsafe {
    agent = ocf:heartbeat:Filesystem device=DEVICE directory=PLACE fstype=ext4
    copies = all
}
service files {
    agent = ocf:heartbeat:LVM-activate vgname=shared vg_access_mode=system_id
    mount = /run/volume PLACE/files tmpfs
    nodes = node1
}
service queue {
    agent = ocf:heartbeat:Dummy
    meta = notify=true my-colour=green
    timeouts = notify=77s
    every = 100ms
    copies = all
}
"""

VOLUME = """#!/bin/sh
case $1 in
start) ! mountpoint -q PLACE/files && touch /run/volume ;;
stop) rm -f /run/volume ;;
monitor) [ -e /run/volume ] || exit 7 ;;
esac
"""
"""Stands in for LVM-activate, and fails unless it is started before the mount."""

QUEUE = """#!/bin/sh
[ "$1" = meta-data ] && exec echo '<action name="notify" timeout="20s"/>'
mkdir /run/acting || touch /run/overlap
trap 'rmdir /run/acting' EXIT
case $1 in
start) crm_attribute -l reboot -n cookie -v "rabbit@$OCF_RESKEY_CRM_meta_on_node"; touch /run/queue ;;
stop) rm -f /run/queue ;;
monitor) [ -e /run/queue ] || exit 7; sleep 0.3 ;;
notify)
    joined=$(cibadmin -Q --xpath "//node_state[@crmd='online']//nvpair[@name='cookie']" |
        sed -n 's/.* value="\\(.*\\)".*/\\1/p')
    echo "$OCF_RESKEY_CRM_meta_notify_type-$OCF_RESKEY_CRM_meta_notify_operation" \\
        "$OCF_RESKEY_CRM_meta_notify_stop_uname" "$OCF_RESKEY_CRM_meta_timeout" \\
        "$(crm_resource -r "$OCF_RESOURCE_INSTANCE" --meta -g my-colour)" $joined >>/run/notified ;;
esac
"""
"""A clone that is busy with its monitor most of the time, and notes its notifications and any overlap."""


def test_agents_are_run_as_pacemaker_runs_them(tmp_path: Path) -> None:
    need("aa")
    place = tmp_path / "place"
    (place / "files").mkdir(parents=True)
    with made_disk(tmp_path) as device, Cluster("aa", tmp_path / "cluster", Settings()) as cluster:
        first, second = cluster.nodes.values()
        for node in (first, second):
            text = SERVICES.replace("DEVICE", device).replace("PLACE", str(place))
            (node.directory / "amf.conf").write_text(text)
            replace_agent(node, AGENTS / "LVM-activate", VOLUME.replace("PLACE", str(place)))
            replace_agent(node, AGENTS / "Dummy", QUEUE)
        cluster.start()
        for node in (first, second):
            first.log.wait_for(rf"unsafe on node{node.nodeid}: .*NOT cluster-aware", TIMEOUT)
            first.log.wait_for(rf"queue on node{node.nodeid}: active", TIMEOUT)
        first.log.wait_for("files on node1: active", TIMEOUT)
        assert is_free(device)

        seen_by(second, "/run/queue").unlink()
        notified, wanted = (
            seen_by(first, "/run/notified"),
            "post-stop node2 77000 green rabbit@node1 rabbit@node2",
        )
        wait_until(lambda: notified.exists() and wanted in notified.read_text(), TIMEOUT, first.log.text)
        assert not any(seen_by(node, "/run/overlap").exists() for node in (first, second))
