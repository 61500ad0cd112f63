"""What tests/sim/test_cpg.py shares with other tests."""

from aisexec_ipc.errors import CsError


def joined(net, *places):
    """Connect a client for each (nodeid, pid), and wait until all see each other in one group."""
    programs = [net.connect(*place) for place in places]
    for program in programs:
        assert program.join(b"g") is CsError.OK
    until(net, lambda: all(program.members == sorted(places) for program in programs))
    return programs


def until(net, condition):
    assert net.wait(condition, 20.0), [
        program.history[-4:] for node in net.nodes.values() for program in node.clients.programs.values()
    ]
