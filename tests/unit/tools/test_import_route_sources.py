"""An address that IPsrcaddr uses needs its agent: the import keeps it, and the check demands it."""

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec_tools.importing.command import translate

PRIMITIVES = """\
property stonith-enabled=false
primitive vip IPaddr2 params ip=192.0.2.10 cidr_netmask=24
primitive other IPaddr2 params ip=192.0.2.100 cidr_netmask=24
primitive src IPsrcaddr params ipaddress=192.0.2.10 cidr_netmask=24
"""


def objections(text):
    problems = Problems()
    build_cluster(parse(text.encode(), "amf.conf", problems), [Node(1, "192.0.2.1", "alpha")], problems)
    assert not problems.errors, "the daemon must still start"
    return [str(problem) for problem in problems.found if problem.is_objection]


@pytest.mark.parametrize(
    "relation", ["group g vip src", "order o Mandatory: vip src\ncolocation c inf: src vip"]
)
def test_import_keeps_the_agent_of_only_that_address(relation):
    result = translate(PRIMITIVES + relation, "FILE")
    assert not result.left_out
    assert result.amf.index("= ocf:heartbeat:IPaddr2") < result.amf.index("= ocf:heartbeat:IPsrcaddr")
    assert "address = 192.0.2.100/24" in result.amf
    assert not objections(result.amf)


@pytest.mark.parametrize("between", ["", "}\nservice src {\n"])
@pytest.mark.parametrize("source", ["192.0.2.10", '"192.0.2.10"'])
def test_check_objects_to_an_address_step(between, source):
    agent = f"agent = ocf:heartbeat:IPsrcaddr ipaddress={source}"
    (objection,) = objections(f"service vip {{\naddress = 192.0.2.10/24\n{between}{agent}\n}}\n")
    assert "loses its routes" in objection
    assert "agent = ocf:heartbeat:IPaddr2 ip=192.0.2.10" in objection
