"""A lazy connection needs no daemon until its first use, and a call without a daemon keeps its timeout."""

import asyncio
import os
import re
import subprocess
import sys
import threading
import time

import pytest

import libais
from aisexec_ipc.addresses import DIRECTORY_VARIABLE
from aisexec_tools.testing import dev_node
from libais.limits import ANSWER_MARGIN
from tests.harness.node import ROOT
from tests.harness.pages import blocks

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


@pytest.fixture(autouse=True)
def no_daemon(monkeypatch, tmp_path_factory):
    monkeypatch.setenv(DIRECTORY_VARIABLE, str(tmp_path_factory.mktemp("none")))


def test_objects_are_created_without_a_daemon_and_opened_by_their_first_call(node, monkeypatch):
    threads = set(threading.enumerate())
    with libais.connect(lazy=True, timeout=TIMEOUT) as cluster:
        jobs, settings, news = cluster.queue("mail"), cluster.settings("shop"), cluster.events("news")
        store = cluster.kv
        assert set(threading.enumerate()) <= threads
        monkeypatch.setenv(DIRECTORY_VARIABLE, str(node.directory))
        jobs.put(b"job")
        monkeypatch.undo()  # the connection stays with the daemon of its first use
        settings["currency"] = b"EUR"
        news.publish(b"event")
        store.put("key", "value")
        assert jobs.get(TIMEOUT).data == b"job"
        assert dict(settings) == {"currency": b"EUR"}
        assert news.get(TIMEOUT).data == b"event"
    with pytest.raises(ValueError, match=r"opening queue 'mail'.*it is closed"):
        cluster.queue("mail")


def test_selected_node_is_kept_and_a_group_is_joined_at_once(node):
    with node.selected():
        cluster = libais.connect(lazy=True, timeout=TIMEOUT)
    with cluster:
        cluster.group("peers")
        with node.selected(), libais.cpg.Handle(retry_for=TIMEOUT) as groups:
            assert len(groups.membership_get("peers")) == 1


def test_lazy_connection_can_be_awaited(node):
    async def main():
        with node.selected():
            async with libais.aconnect(lazy=True) as first, await libais.aconnect(lazy=True) as second:
                await (await first.queue("awaited")).aput(b"job")
                return (await (await second.queue("awaited")).aget(TIMEOUT)).data

    assert asyncio.run(main()) == b"job"


def test_asyncio_connection_of_an_import_reports_losses_in_the_loop_that_uses_it(monkeypatch):
    losses = asyncio.Queue(), asyncio.Queue()
    with (
        libais.aconnect(lazy=True, timeout=TIMEOUT, on_lost=losses[0].put) as sender,
        libais.aconnect(lazy=True, timeout=TIMEOUT, on_lost=losses[1].put) as watcher,
    ):
        jobs = sender.blocking.queue("mail")

        async def main(own):
            await jobs.aput(b"in the second loop")
            await watcher.kv.awatch("key")  # only a thread opens this
            own.kill()
            return [(await asyncio.wait_for(reported.get(), TIMEOUT)).kind for reported in losses]

        with dev_node() as own:
            monkeypatch.setenv(DIRECTORY_VARIABLE, str(own.directory))
            asyncio.run(jobs.aput(b"in the first loop"))
            assert asyncio.run(main(own)) == ["connection", "connection"]


CALLS = {
    "lock": lambda cluster, timeout: cluster.lock("report", timeout),
    "leader": lambda cluster, timeout: cluster.leader("report", timeout=timeout),
    "put": lambda cluster, timeout: cluster.queue("mail").put(b"", timeout=timeout),
    "get": lambda cluster, timeout: cluster.queue("mail").get(timeout),
    "event": lambda cluster, timeout: cluster.events("news").get(timeout),
    "kv.get": lambda cluster, timeout: cluster.kv.get("key", timeout=timeout),
}
ASYNC_CALLS = {
    "lock": lambda cluster, timeout: cluster.lock("report", timeout),
    "put": lambda cluster, timeout: cluster.blocking.queue("mail").aput(b"", timeout=timeout),
    "get": lambda cluster, timeout: cluster.blocking.queue("mail").aget(timeout),
    "event": lambda cluster, timeout: cluster.blocking.events("news").aget(timeout),
    "kv.get": lambda cluster, timeout: cluster.kv.aget("key", timeout=timeout),
}


@pytest.mark.parametrize("timeout", [0, 0.1])
@pytest.mark.parametrize("name", CALLS)
def test_call_without_a_daemon_fails_at_its_timeout(name, timeout):
    began = time.monotonic()
    with libais.connect(lazy=True) as cluster, pytest.raises(ConnectionError, match="timed out after 0"):
        CALLS[name](cluster, timeout)
    assert timeout <= time.monotonic() - began < ANSWER_MARGIN


@pytest.mark.parametrize("timeout", [0, 0.1])
@pytest.mark.parametrize("name", ASYNC_CALLS)
def test_task_without_a_daemon_fails_at_its_timeout_beside_one_that_waits(name, timeout):
    async def call(cluster, seconds):
        await ASYNC_CALLS[name](cluster, seconds)

    async def main():
        async with libais.aconnect(lazy=True) as cluster:
            patient = asyncio.create_task(call(cluster, TIMEOUT))
            await asyncio.sleep(0)
            with pytest.raises(ConnectionError, match="timed out after 0"):
                await call(cluster, timeout)
            patient.cancel()

    began = time.monotonic()
    asyncio.run(main())
    assert timeout <= time.monotonic() - began < ANSWER_MARGIN


def test_first_call_with_a_timeout_of_zero_reaches_a_running_daemon(node):
    async def receive(cluster):
        return await cluster.queue("at once").aget(0)

    with node.selected(), libais.connect(lazy=True) as cluster:
        cluster.lock("free", 0).release()
        with pytest.raises(TimeoutError):
            asyncio.run(receive(cluster))


def test_django_project_of_the_manual_is_checked_without_a_daemon_and_tested_with_a_node(tmp_path):
    pytest.importorskip("django", reason="needs the Python package django")

    def run(*arguments):
        command = [sys.executable, *arguments]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    run("-m", "django", "startproject", "shop", ".")
    for block in blocks([ROOT / "docs/programming/testing.md"]):
        if path := re.match(r"# (shop/\w+\.py)\n", block.text):
            with (tmp_path / path[1]).open("a") as file:
                file.write(block.text)
    with (tmp_path / "shop/settings.py").open("a") as file:
        file.write("import shop.cluster  # before the runner starts, as the models of an application would\n")

    assert "no issues" in run("manage.py", "check")
    output = run("manage.py", "test")
    assert "Ran 1 test" in output
    assert "lost" not in output
    assert not os.listdir(os.environ[DIRECTORY_VARIABLE])
