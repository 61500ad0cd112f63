"""Overlapping threads and tasks take locks from a daemon of the previous release, and during partitions."""

import subprocess
import sys

import pytest

from tests.harness.config_file import Settings
from tests.harness.released import released
from tests.harness.shared.cluster.lck import PROVIDER, connect
from tests.harness.shared.cluster.lock_crowds import KINDS, TIMEOUT, assert_all_granted, new_names, run
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

COMPETING = """\
import asyncio, fcntl, random, sys, threading
from concurrent.futures import ThreadPoolExecutor
import libais
directory, done, grants, second_holders = sys.argv[1], threading.Event(), [], []

def name():  # More names than a handle keeps open, and some for which the nodes compete.
    return f"name{random.randrange(random.choice((5, 400)))}"

def use(lock):
    file = open(f"{directory}/{lock.name}", "w")
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        second_holders.append(lock.name)
    grants.append(lock.number)
    return file

def thread():
    while not done.is_set():
        with cluster.lock(name(), 90) as lock, use(lock):
            done.wait(0.05)
            lock.lost

async def task():
    while not done.is_set():
        async with libais.AsyncConnection(cluster).lock(name(), 90) as lock:
            with use(lock):
                await asyncio.sleep(0.05)
            lock.lost

async def main():
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(9))
    threads = [asyncio.to_thread(thread) for _ in range(8)]
    await asyncio.gather(*(task() for _ in range(20)), *threads, report())

async def report():
    while await asyncio.to_thread(sys.stdin.readline):
        goal = len(grants) + 100
        while len(grants) < goal:
            await asyncio.sleep(0.05)
        print("granted", flush=True)
    done.set()

with libais.connect(on_lost=lambda loss: None) as cluster:
    asyncio.run(main())
print(len(grants), len(second_holders))
"""


@pytest.mark.previous_release
def test_daemon_of_the_previous_release_serves_overlapping_callers(new_cluster):
    cluster = new_cluster("a", Settings(checkout=released()))
    cluster.start()
    for kind in KINDS:
        with connect(cluster[1]) as handle:
            assert_all_granted(run(kind, handle, new_names(kind, 1500)))


@pytest.mark.tier("all")
@pytest.mark.timeout(240)
def test_cuts_give_overlapping_callers_no_second_holder(new_cluster, tmp_path):
    def wait_for_grants(*nodes):
        for number in nodes:
            print(file=programs[number].stdin, flush=True)
        assert [programs[number].stdout.readline() for number in nodes] == ["granted\n"] * len(nodes)

    cluster = new_cluster("aaa", Settings("knet", {"token": 2000}, PROVIDER))
    cluster.start()
    command = [sys.executable, "-c", COMPETING, tmp_path]
    programs = {number: cluster[number].popen(command, stdin=subprocess.PIPE) for number in (1, 2, 3)}
    for lost, outlasts_lease in (3, False), (1, True), (2, False), (3, True):
        wait_for_grants(1, 2, 3)
        others = sorted({1, 2, 3} - {lost})
        cluster.partition(others, [lost])
        cluster.wait_formed(others)
        if outlasts_lease:
            with connect(cluster[others[0]]) as locks:
                wait_until(lambda n=lost: all(one.node != n for one in locks.taken()), TIMEOUT, "the expiry")
            wait_for_grants(*others)
        cluster.heal()
        cluster.wait_formed()
    wait_for_grants(1, 2, 3)
    found = [program.communicate(timeout=90)[0].split() for program in programs.values()]
    print(found)
    assert [second_holders for _, second_holders in found] == ["0"] * 3
