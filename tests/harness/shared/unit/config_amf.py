"""Loads an amf.conf, and returns its model or its problems."""

from __future__ import annotations

from pathlib import Path

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.config.types.cluster import Cluster
from tests.unit.config.support import configure, derived, messages, nodelist

NODES = nodelist(
    "nodeid:1 name:alpha ring0_addr:192.0.2.1",
    "nodeid:2 name:beta ring0_addr:192.0.2.2",
    "nodeid:3 name:gamma ring0_addr:192.0.2.3",
)
QUORUM = "quorum {\nprovider: corosync_votequorum\n}\n"
TWO_NODES = [Node(1, "192.0.2.1", "alpha"), Node(2, "192.0.2.2", "beta")]
FILESYSTEM = "agent = ocf:heartbeat:Filesystem directory=/srv"


def cluster(tmp_path: Path, text: str) -> Cluster:
    (tmp_path / "amf.conf").write_text(text)
    return derived(configure(tmp_path, rest=NODES + QUORUM)).amf


def wrong(tmp_path: Path, text: str) -> list[str]:
    (tmp_path / "amf.conf").write_text(text)
    found = messages(configure(tmp_path, rest=NODES + QUORUM))
    return [line.removeprefix(f"{tmp_path}/amf.conf:") for line in found]


def built(lines):
    problems = Problems()
    text = f"service files {{\n{lines}\nrun = /bin/true\n}}\n"
    return build_cluster(parse(text.encode(), "amf.conf", problems), TWO_NODES, problems), problems
