"""Queries a Patroni cluster, and checks the length of its outages and that Patroni is not restarted."""

import time
from contextlib import contextmanager

from tests.drop_in.year.patroni_recipe import PATRONICTL
from tests.drop_in.year.recipe import ask

DETECTION = 12
"""The seconds within which the page's check notices a hang."""
PLANNED_OUTAGE_MAX = 10
"""This leaves room for a busy machine, and is far below the wait for the leader key to expire."""


def patroni_pid(cluster, name):
    return int(cluster.servers[name].run("systemctl show --property=MainPID --value patroni"))


def primaries(cluster):
    running = cluster.servers.running()
    return [name for name in running if ask(cluster.servers[name], "select pg_is_in_recovery()") == "f"]


def patronictl(cluster, arguments):
    return cluster.run("alpha", f"{PATRONICTL} {arguments}")


def wait_for_text(cluster, name, command, text):
    def output():
        return " ".join(cluster.servers[name].call(command)[1].split())

    cluster.wait(lambda: text in output(), lambda: f"{command} shows {text!r}: {output()}")


def wait_for_primary(cluster, name):
    cluster.wait(lambda: primaries(cluster) == [name], f"{name} is the primary")


@contextmanager
def outage(cluster, event, limit):
    began = time.time()
    yield
    cluster.wait_for_write()
    seconds = max(pause.seconds for pause in cluster.client.pauses(began))
    print(f"{event}: no writes for {seconds:.1f} s")
    assert seconds <= limit


@contextmanager
def no_hang(cluster, *names):
    before = [patroni_pid(cluster, name) for name in names]
    assert all(before)
    yield
    cluster.wait_until_healthy()
    assert [patroni_pid(cluster, name) for name in names] == before, "Patroni has been restarted"
