"""A simulated service that mounts a shared disk, with the operator's queries and commands for it."""

from __future__ import annotations

from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES

FILES = "service files {\n mount = /dev/sdb /srv\n run = /usr/sbin/smbd\n}\n"

LONG = 45
"""Seconds after which every lease, stop timeout and watchdog has expired."""


def health(cluster, at="beta", service="files"):
    return next(one for one in cluster.health(at).services if one.name == service)


def waits(cluster, service="files"):
    cluster.pass_time(LONG)
    return cluster.running(service, "mount") == cluster.running(service) == []


def confirm_off(cluster, name, at="beta"):
    assert cluster.order(Operation.GONE, str(NAMES.index(name) + 1), at=at) == "OK"
