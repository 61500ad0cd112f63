"""Prints the result of every call of libais.quorum and libais.votequorum.

Run `python -m tests.harness.quorum_transcript` on node 1 of a two-node ring without a quorum device.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import cast

from libais import cpg, quorum, votequorum
from libais.errors import CsException

TIMEOUT = 10.0
ROUND_TRIPS = 4


def report(what: str, call: Callable[[], object]) -> object:
    """Make a call and print its result or exception."""
    try:
        result = call()
    except CsException as error:
        print(f"{what}: {type(error).__name__} {int(error.code)}")
        return None
    print(f"{what}: {result}")
    return result


def print_events(events: Iterable[object]) -> None:
    """Print events with the ring's sequence number masked."""
    for event in events:
        text = str(event)
        ring_id = getattr(event, "ring_id", None)
        print("event", text.replace(f"seq={ring_id.seq}", "seq=*") if ring_id else text)


def through_quorum() -> None:
    """Make libquorum's calls with both models."""
    for model in quorum.QuorumModel:
        with quorum.Handle(model=model, context="mine") as handle:
            print(model, handle.quorum_type)
            use_quorum(handle)
    report("model 2", partial(quorum.Handle, model=cast("quorum.QuorumModel", 2)))


def use_quorum(handle: quorum.Handle) -> None:
    """Make every call of a quorum handle."""
    calls: list[str] = []
    handle.notify = lambda _, event: calls.append(f"notify {event.quorate} {event.members}")
    handle.nodelist = lambda _, event: calls.append(f"nodelist {event.members} {event.joined} {event.left}")
    report("getquorate", handle.getquorate)
    for flags in (0, 1, 4, 2, 3, 7):
        report(f"trackstart {flags}", partial(handle.trackstart, quorum.Track(flags)))
        print_events(handle.events(0))
    report("trackstart again", handle.trackstart)
    report("dispatch", handle.dispatch)
    report("nothing more", partial(handle.dispatch, quorum.Dispatch.ONE_NONBLOCKING))
    print(calls)
    report("trackstop", handle.trackstop)
    report("trackstop again", handle.trackstop)
    report("context", handle.context_get)
    report("finalize", handle.finalize)
    report("finalize again", handle.finalize)
    report("getquorate", handle.getquorate)


def through_votequorum() -> None:
    """Make libvotequorum's calls."""
    with votequorum.Handle() as handle, votequorum.Handle() as other:
        for nodeid in (0, 1, 2, 99):
            report(f"getinfo {nodeid}", partial(handle.getinfo, nodeid))
        for flags in (0, 1, 4, 3):
            track = partial(handle.trackstart, votequorum.Track(flags), context=1 << 63)
            report(f"trackstart {flags}", track)
            print_events(handle.events(0))
        report("other trackstop", other.trackstop)
        for votes in (0, 1, 5, 3, 2):
            report(f"setexpected {votes}", partial(handle.setexpected, votes))
            settle(handle, other)
        # Node 0 is the quorum device.
        for nodeid, votes in ((99, 1), (2, 2), (1, 2), (1, 1), (2, 1), (0, 3), (1, 1)):
            report(f"setvotes {nodeid} {votes}", partial(handle.setvotes, nodeid, votes))
            settle(handle, other)
        device(handle, other)
        report("trackstop", handle.trackstop)
        report("trackstop again", handle.trackstop)
        report("finalize", handle.finalize)
        report("finalize again", handle.finalize)
        report("getinfo", handle.getinfo)


def flush_ring() -> None:
    """Wait until the messages caused by earlier calls, and the other node's replies, have been delivered.

    A CPG message is delivered after everything that this node has sent before. The further round trips let
    the token visit the other node and return with its replies.
    """
    with cpg.Handle(retry_for=TIMEOUT) as group:
        group.join("flush")
        for _ in range(ROUND_TRIPS):
            group.mcast_joined(b"flush")
            next(event for event in group.events(TIMEOUT) if isinstance(event, cpg.Deliver))


def settle(handle: votequorum.Handle, other: votequorum.Handle) -> None:
    """Print all events that the last call has caused, and then the resulting votes."""
    flush_ring()
    handle.getinfo()  # The daemon answers only after it has queued the earlier events.
    print_events(handle.events(0))
    report("info", other.getinfo)


def device(handle: votequorum.Handle, other: votequorum.Handle) -> None:
    """Register, poll and unregister a quorum device."""
    handle.trackstop()
    handle.trackstart(votequorum.Track.CURRENT)
    ring = next(e.ring_id for e in handle.events(TIMEOUT) if isinstance(e, votequorum.NodeListChange))
    old = votequorum.RingId(ring.nodeid, ring.seq - 4)
    list(handle.events(0))
    handle.trackstart()
    list(handle.events(0))
    for name in ("", "x" * 255):
        report(f"register {len(name)}", partial(handle.qdevice_register, name))
    report("unregister nothing", lambda: handle.qdevice_unregister("device"))
    report("poll nothing", lambda: handle.qdevice_poll("device", True, ring))
    report("master_wins nothing", lambda: handle.qdevice_master_wins("device", True))
    report("update nothing", lambda: handle.qdevice_update("device", "other"))
    report("register", lambda: handle.qdevice_register("x" * 254))
    report("register again", lambda: other.qdevice_register("x" * 254))
    report("register another", lambda: other.qdevice_register("y"))
    report("update wrongly", lambda: handle.qdevice_update("y", "z"))
    report("update", lambda: handle.qdevice_update("x" * 254, "device"))
    wait_for(other, lambda info: info.qdevice_name == "device")
    report("info", other.getinfo)
    report("poll with an old ring", lambda: handle.qdevice_poll("device", True, old))
    report("poll another", lambda: handle.qdevice_poll("y", True, ring))
    report("poll", lambda: handle.qdevice_poll("device", True, ring))
    wait_for(other, lambda info: bool(info.flags & info.flags.QDEVICE_CAST_VOTE))
    report("info", other.getinfo)
    report("info of the other", lambda: other.getinfo(2))
    report("master_wins another", lambda: handle.qdevice_master_wins("y", True))
    report("master_wins", lambda: handle.qdevice_master_wins("device", True))
    wait_for(other, lambda info: bool(info.flags & info.flags.QDEVICE_MASTER_WINS))
    report("info", other.getinfo)
    report("master_wins off", lambda: handle.qdevice_master_wins("device", False))
    report("poll without vote", lambda: handle.qdevice_poll("device", False, ring))
    wait_for(other, lambda info: not info.flags & info.flags.QDEVICE_CAST_VOTE)
    report("info", other.getinfo)
    report("unregister another", lambda: handle.qdevice_unregister("y"))
    report("unregister", lambda: handle.qdevice_unregister("device"))
    wait_for(other, lambda info: not info.flags & info.flags.QDEVICE_REGISTERED)
    report("info", other.getinfo)


def wait_for(handle: votequorum.Handle, good: Callable[[votequorum.Info], bool]) -> None:
    """Wait until the node's votes satisfy `good`. A device's changes travel round the ring first."""
    end = time.monotonic() + TIMEOUT
    flush_ring()
    while not good(handle.getinfo()):
        assert time.monotonic() < end, handle.getinfo()
        time.sleep(0.01)


if __name__ == "__main__":
    through_quorum()
    through_votequorum()
