"""Tests libais.sam without a cluster: restarts, warning signals, kills, exit statuses and a hung daemon."""

from __future__ import annotations

import os
import subprocess
import sys
import textwrap
from contextlib import ExitStack
from pathlib import Path

import pytest

from aisexec_ipc.addresses import DIRECTORY_VARIABLE
from aisexec_tools.testing import dev_node
from libais import cmap
from libais.sam._executive import has_ring_stood_still
from tests.harness.shared.cluster.kv import frozen

ROOT = Path(__file__).parents[3]
TIMEOUT = 30.0

HEAD = """\
import os, signal, sys, time
from libais import errors, sam

def say(*words):
    print(*words, flush=True)

def expect(error, call, *arguments):
    try:
        call(*arguments)
    except error:
        return
    say("no", error.__name__)
"""


def run(program: str) -> tuple[int, list[str]]:
    """Run a program, and return its exit status and output lines."""
    done = subprocess.run(
        [sys.executable, "-c", HEAD + textwrap.dedent(program)],
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TIMEOUT,
        check=False,
    )
    return done.returncode, done.stdout.splitlines()


def test_dead_process_is_restarted_with_its_data() -> None:
    status, lines = run(
        """
        handle = sam.Handle(0, sam.RecoveryPolicy.RESTART)
        handle.data_store(memoryview(b"from the beginning").cast("H", (3, 3)))
        print("not flushed before the fork")
        instance = handle.register()
        say(instance, handle.data_restore().decode(), handle.data_getsize())
        handle.start()
        if instance < 3:
            handle.data_store(b"x" * (100_000 * instance) + b"end" if instance == 1 else None)
            os.kill(os.getpid(), signal.SIGKILL) if instance == 1 else os._exit(9)
        handle.stop()
        os._exit(7)
        """.replace("handle.data_restore().decode()", "handle.data_restore()[-18:].decode()[-9:]")
    )
    assert lines == ["not flushed before the fork", "1 beginning 18", "2 xxxxxxend 100003", "3  0"]
    assert status == 7


@pytest.mark.tier("all")
def test_a_silent_process_is_warned_and_then_killed() -> None:
    status, lines = run(
        """
        handle = sam.Handle(1, sam.RecoveryPolicy.RESTART)
        instance = handle.register()
        if instance == 1:
            handle.warn_signal_set(signal.SIGUSR1)
        signal.signal(signal.SIGUSR1, lambda *_: say("warned", instance))
        handle.start()
        if instance < 3:
            for _ in range(25):
                time.sleep(0.05)
                handle.hc_send()
            say("silent", instance)
            while True:
                time.sleep(60)
        handle.finalize()
        expect(errors.BadHandleError, handle.start)
        expect(errors.BadHandleError, handle.data_restore)
        """
    )
    assert lines == ["silent 1", "warned 1", "silent 2", "warned 2"]
    assert status == 0


def test_quit_policy_exits_with_the_childs_status() -> None:
    program = """
        handle = sam.Handle(0, sam.RecoveryPolicy.QUIT)
        handle.register()
        handle.start()
        say("once")
        sys.exit(5)
        """
    assert run(program) == (5, ["once"])


@pytest.mark.tier("ci")
def test_stopped_monitoring_detects_no_failure() -> None:
    program = """
        handle = sam.Handle(1, sam.RecoveryPolicy.RESTART)
        handle.register()
        handle.start()
        handle.stop()
        time.sleep(1.5)
        say("once")
        sys.exit(5)
        """
    assert run(program) == (5, ["once"])


@pytest.mark.tier("all")
def test_failing_health_callback_causes_a_restart() -> None:
    status, lines = run(
        """
        calls = []
        def healthy():
            calls.append(1)
            if len(calls) == 3:
                say("ill", instance)
            return len(calls) >= 3
        handle = sam.Handle(1, sam.RecoveryPolicy.RESTART)
        instance = handle.register()
        expect(errors.InvalidParamError, handle.hc_callback_register, None)
        handle.hc_callback_register(healthy)
        handle.start()
        expect(errors.BadHandleError, handle.hc_callback_register, healthy)
        if instance == 2:
            handle.stop()
            sys.exit(4)
        time.sleep(60)
        """
    )
    assert lines == ["ill 1"]
    assert status == 4


def test_invalid_arguments_and_states_raise() -> None:
    status, lines = run(
        """
        expect(errors.InvalidParamError, sam.Handle, 1, sam.RecoveryPolicy.QUORUM)
        expect(errors.InvalidParamError, sam.Handle, 1, sam.RecoveryPolicy(3))
        expect(errors.InvalidParamError, sam.Handle, -1)
        expect(errors.LibraryError, sam.Handle, 1, sam.RecoveryPolicy.QUORUM_QUIT)
        handle = sam.Handle(0)
        expect(errors.BadHandleError, sam.Handle, 1)
        for early in (handle.start, handle.stop, handle.hc_send, handle.mark_failed):
            expect(errors.BadHandleError, early)
        expect(errors.InvalidParamError, handle.warn_signal_set, 1000)
        expect(errors.InvalidParamError, handle.data_store, bytes(2**26 + 1))
        handle.register()
        expect(errors.BadHandleError, handle.register)
        expect(errors.BadHandleError, handle.stop)
        expect(errors.InvalidParamError, handle.mark_failed)
        expect(errors.InvalidParamError, handle.hc_callback_register, print)
        os.kill(os.getppid(), signal.SIGKILL)
        while os.getppid() != 1 and handle._pipes is None:
            time.sleep(0.01)
        try:
            while True:
                handle.data_store(b"x")
        except errors.LibraryError as error:
            say(error.what.split(":")[1])
        """
    )
    assert lines == [" the supervisor is gone"] or lines == [" the supervisor is gone (Broken pipe)"]
    assert status == -9


@pytest.mark.tier("ci")
def test_restart_works_under_gevent() -> None:
    pytest.importorskip("gevent")
    status, lines = run(
        """
        from gevent import monkey
        monkey.patch_all()
        handle = sam.Handle(1, sam.RecoveryPolicy.RESTART)
        instance = handle.register()
        handle.start()
        say(instance)
        if instance == 1:
            time.sleep(60)
        handle.stop()
        sys.exit(6)
        """
    )
    assert (status, lines) == (6, ["1", "2"])


@pytest.mark.tier("ci")
def test_supervisor_runs_no_greenlet_of_the_program_while_it_asks_the_daemon() -> None:
    pytest.importorskip("gevent")
    with dev_node() as node, frozen(node._daemon.pid):
        status, lines = run(
            f"""
            from gevent import monkey, spawn_later
            monkey.patch_all()
            from libais.sam._executive import has_ring_stood_still
            os.environ[{DIRECTORY_VARIABLE!r}] = {str(node.directory)!r}
            spawn_later(0.01, say, "greenlet")
            say(has_ring_stood_still(0.001))
            """
        )
    assert (status, lines) == (0, ["True"])


@pytest.mark.tier("ci")
def test_supervisor_does_not_wait_for_a_daemon_that_hangs_after_the_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    read = cmap.Handle.get_uint64
    with dev_node() as node, node.selected(), ExitStack() as stack:

        def read_from_frozen_daemon(handle: cmap.Handle, key: str) -> int:
            stack.enter_context(frozen(node._daemon.pid))
            return read(handle, key)

        monkeypatch.setattr(cmap.Handle, "get_uint64", read_from_frozen_daemon)
        assert has_ring_stood_still(0.001)
