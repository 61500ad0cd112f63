"""What tests/unit/config/test_amf_disks.py shares with other tests."""

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems

NODES = [Node(1, "192.0.2.1", "alpha"), Node(2, "192.0.2.2", "beta")]
AGENT = "agent = ocf:heartbeat:Filesystem directory=/srv"


def built(lines):
    problems = Problems()
    text = f"service files {{\n{lines}\nrun = /bin/true\n}}\n"
    return build_cluster(parse(text.encode(), "amf.conf", problems), NODES, problems), problems
