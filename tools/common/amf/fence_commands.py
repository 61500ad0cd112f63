"""Fence a node, and test the fence devices."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from itertools import count
from typing import Final

from aisexec.config.fence_keys import fence_topology
from aisexec.config.fence_plugs import REMEDY, shared_plugs
from aisexec.config.load import load
from aisexec.config.schema import Values
from aisexec.services.fencing.fence_topology import REQUEST_KEY, TEST_REQUEST_KEY, RequestState, Target
from aisexec_tools.common.amf.fence_test import DeviceTest, Outcome, check_devices
from libais import amf_admin, cmap
from libais.errors import CsException, NotExistError

POLL_INTERVAL: Final = 0.1

TEST_HEAD: Final = ("NODE", "LEVEL", "DEVICE", "RESULT", "TIME", "DETAIL")


def fence(amf: amf_admin.Handle, node: str, timeout: float) -> str:
    """Have the daemon fence a node, and wait for the result. Return why that has failed, or ""."""
    with cmap.Handle() as values:
        nodeid = next((one.nodeid for one in _listed(values) if node in (one.name, str(one.nodeid))), None)
        if nodeid is None:
            return f"there is no node {node} in the nodelist"
        amf.order(amf_admin.Operation.FENCE, str(nodeid))
        until = time.monotonic() + timeout
        while (result := values.get_string(f"{REQUEST_KEY}{nodeid}")) == RequestState.RUNNING:
            if time.monotonic() >= until:
                return f"{node} is not fenced yet after {timeout:g} s (--timeout); the daemon keeps trying"
            time.sleep(POLL_INTERVAL)
    return "" if result == RequestState.FENCED else f"fencing {node} {result}"


def fence_test(node: str | None) -> tuple[list[DeviceTest], str]:
    """Test the devices of one node or of all. Return the results, and what is wrong or ""."""
    loaded = load()
    if loaded.errors:
        return [], f"cannot use {loaded.path}: {loaded.errors[0]}"
    topology, targets = fence_topology(loaded.values)
    if not topology.is_configured:
        return [], f"{loaded.path} has no fence device"
    targets = [one for one in targets if node in (None, one.name, str(one.nodeid))]
    if not targets:
        return [], f"there is no node {node} in the nodelist"
    try:
        tests = check_devices(topology, targets, _members())
    except ValueError as error:
        return [], f"{error}; run `aisctl config check`"
    # The daemons repeat the test with the settings in use, so that the status shows a failure or a repair.
    with suppress(CsException), cmap.Handle() as values:
        values.set_uint64(TEST_REQUEST_KEY, time.time_ns())
    shared = "".join(f"{one.text}; {REMEDY}" for one in shared_plugs(loaded.values)[:1])
    return tests, shared or failure_of(tests, needs_device=bool(node))


def check_changed(old: Values, new: Values) -> list[DeviceTest]:
    """Test the devices of the nodes that have other fence settings in `new` than in `old`."""
    (before, _), (after, targets) = fence_topology(old), fence_topology(new)

    def is_changed(target: Target) -> bool:
        try:
            return bool(after.levels(target)) and before.levels(target) != after.levels(target)
        except ValueError:  # the check has warned of that node's options
            return False

    changed = list(filter(is_changed, targets))
    return check_devices(after, changed, _members()) if changed else []


def failure_of(tests: Sequence[DeviceTest], *, needs_device: bool = False) -> str:
    """Return for which nodes a test has failed, or ""."""
    failures = (Outcome.FAILED, Outcome.NO_DEVICE) if needs_device else (Outcome.FAILED,)
    failed = dict.fromkeys(one.node for one in tests if one.outcome in failures)
    return f"the test has failed for {', '.join(failed)}" if failed else ""


def device_table(tests: Sequence[DeviceTest]) -> list[tuple[str, ...]]:
    """Return the rows for TEST_HEAD."""
    return [_row(test) for test in tests]


def _row(test: DeviceTest) -> tuple[str, ...]:
    duration = "" if test.seconds is None else f"{test.seconds:.1f}s"
    return test.node, str(test.level or ""), test.device, test.outcome.value, duration, test.detail


def _listed(values: cmap.Handle) -> list[Target]:
    """Return the nodes of the running daemon's nodelist. Without one, return those that have been members."""
    nodes = []
    with suppress(NotExistError):
        for prefix in (f"nodelist.node.{position}." for position in count()):
            nodeid, name = values.get_uint32(prefix + "nodeid"), values.get_string(prefix + "ring0_addr")
            with suppress(NotExistError):
                name = values.get_string(prefix + "name")
            nodes.append(Target(nodeid, name))
    members = (key.partition(".")[0] for key in values.mapping("runtime.members.") if key.endswith(".ip"))
    return nodes or [Target(int(one), _address(values, one)) for one in members]


def _address(values: cmap.Handle, nodeid: str) -> str:
    return values.get_string(f"runtime.members.{nodeid}.ip").partition("ip(")[2].partition(")")[0]


def _members() -> set[str]:
    """Return the names of the members, or nothing if no daemon answers."""
    names = set()
    with suppress(CsException), cmap.Handle() as values:
        for node in _listed(values):
            with suppress(NotExistError):
                if values.get_string(f"runtime.members.{node.nodeid}.status") == "joined":
                    names.add(node.name)
    return names
