"""A Python component with two assignments, against a stand-in for the daemon."""

from __future__ import annotations

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from aisexec_ipc import deadline
from aisexec_ipc.layouts.amf import AmfNotice, HaState
from libais import amf
from libais.errors import BadHandleError

TIMEOUT = 60.0


class Daemon:
    def __init__(self):
        self.closed = False
        self.orders = queue.Queue()
        self.confirmed = []

    def register(self, name):
        pass

    _check_owner = register

    def events(self):
        for order in iter(self.orders.get, None):
            yield order
            self.orders.task_done()

    def respond(self, order):
        self.confirmed.append((order.instance, order.state))

    def close(self):
        self.orders.put(None)

    def send(self, instance, state, kind=AmfNotice.CSI_SET):
        """Return when the component has received the order."""
        self.orders.put(amf.Order(kind, 0, state, instance))
        self.orders.join()


@pytest.fixture
def daemon(monkeypatch):
    stand_in = Daemon()
    monkeypatch.setattr(amf, "Handle", lambda *_, **__: stand_in)
    return stand_in


def test_loop_keeps_its_active_role_and_confirms_only_what_it_takes(daemon):
    with amf.Component("program") as component:
        roles = component.roles()
        daemon.send("a", HaState.ACTIVE)
        first = next(roles)
        daemon.send("b", HaState.ACTIVE)
        assert daemon.confirmed == [("a", HaState.ACTIVE)]
        second = next(roles)
        daemon.send("b", HaState.QUIESCED)
        assert (first.changed.is_set(), second.changed.is_set()) == (False, True)
        assert daemon.confirmed[-1] == ("b", HaState.ACTIVE)


def test_loop_stands_by_for_two_instances_and_takes_over_either(daemon):
    with amf.Component("program") as component:
        roles = component.roles()
        daemon.send("a", HaState.STANDBY)
        for instance, state in ("b", HaState.STANDBY), ("a", HaState.ACTIVE):
            standby = next(roles)
            daemon.send(instance, state)
            assert standby.changed.is_set()
        active = next(roles)
        daemon.send("b", HaState.NONE, AmfNotice.CSI_REMOVE)
        assert daemon.confirmed[-1] == ("b", HaState.NONE)
        assert not active.changed.is_set()


def test_serve_confirms_a_stop_only_after_the_work_has_returned(daemon):
    started, may_return = queue.Queue(), threading.Event()

    def work(role):
        started.put(role)
        role.changed.wait()
        may_return.wait(TIMEOUT)
        daemon.confirmed.append((role.instance, "returned"))

    with ThreadPoolExecutor(1) as pool, amf.Component("program") as component:
        serving = pool.submit(component.serve, work)
        roles = []
        for instance, state in ("a", HaState.STANDBY), ("b", HaState.ACTIVE), ("c", HaState.ACTIVE):
            daemon.send(instance, state)
            roles.append(started.get(timeout=TIMEOUT))
        daemon.send("b", HaState.QUIESCED)
        assert [role.changed.is_set() for role in roles] == [False, True, False]
        daemon.send("", HaState.NONE, AmfNotice.TERMINATE)
        may_return.set()
        serving.result(TIMEOUT)
        assert daemon.confirmed.index(("b", "returned")) < daemon.confirmed.index(("b", HaState.QUIESCED))
        assert {("a", "returned"), ("c", "returned")} <= set(daemon.confirmed)


def test_asyncio_loop_is_woken_and_confirms_a_stop_only_when_it_continues(daemon, monkeypatch):
    monkeypatch.setattr(deadline, "CHECK_INTERVAL", 10 * TIMEOUT)  # polling must not hide a missing wake-up

    async def after(waiting, *order):
        task = asyncio.ensure_future(waiting)
        await asyncio.sleep(0)
        assert not task.done()
        daemon.send(*order)
        return await asyncio.wait_for(task, TIMEOUT)

    async def main():
        async with amf.Component("program") as component:
            roles = component.aroles()
            active = await after(anext(roles), "a", HaState.ACTIVE)
            assert not await active.await_changed(0)
            assert await after(active.await_changed(), "a", HaState.STANDBY)
            assert daemon.confirmed == [("a", HaState.ACTIVE)]
            standby = await anext(roles)
            assert (standby.active, daemon.confirmed[-1]) == (False, ("a", HaState.STANDBY))
            assert await after(anext(roles, None), "", HaState.NONE, AmfNotice.TERMINATE) is None
            assert len(daemon.confirmed) == 2
        assert len(daemon.confirmed) == 3

    asyncio.run(main())


def test_close_ends_the_role_and_the_asyncio_loop(daemon):
    async def main():
        async with amf.Component("program") as component:
            roles = component.aroles()
            daemon.send("a", HaState.ACTIVE)
            role = await anext(roles)
        assert role.changed.is_set()
        with pytest.raises(BadHandleError):
            await anext(roles)

    asyncio.run(main())


def test_error_in_one_role_ends_all(daemon):
    ended = []

    def work(role):
        if role.instance == "b":
            raise OSError("the disk is full")
        ended.append(role.changed.wait(TIMEOUT))

    with amf.Component("program") as component:
        daemon.send("a", HaState.ACTIVE)
        daemon.send("b", HaState.ACTIVE)
        with pytest.raises(OSError, match="the disk is full"):
            component.serve(work)
    assert ended == [True]
