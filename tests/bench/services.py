"""Measure AMF's CPU time on one node of a simulated cluster, with few and with many services."""

from __future__ import annotations

import gc
import time
from contextlib import ExitStack
from unittest.mock import patch

from aisexec.config.limits import SERVICES_TESTED
from aisexec.services.failover.amf.engine import Amf
from tests.bench.plan import Goal
from tests.harness.many_services import AGENT, PROGRAM, ManyServices

COUNTS = (SERVICES_TESTED // 10, SERVICES_TESTED)
KINDS = {"programs": PROGRAM, "OCF agents": AGENT}
STEPS = {"start": ManyServices.start_all, "lost node": ManyServices.lose_alpha}
GOAL = Goal(15, at_least=False)
MEASURED_NODE = 2
"""The standby of all services, which takes them over."""
INPUTS = ("_on_message", "on_guard_event", "settle", "sync_init", "sync_activate", "on_configuration")


def measure(kind: str, count: int) -> dict[str, float]:
    """Return the CPU seconds of each step."""
    seconds, is_inside = dict.fromkeys(STEPS, 0.0), False

    def timed(handler):
        def call(amf, *arguments):
            nonlocal is_inside
            if is_inside or amf.context.nodeid != MEASURED_NODE:
                return handler(amf, *arguments)
            is_inside, began = True, time.process_time()
            try:
                return handler(amf, *arguments)
            finally:
                is_inside = False
                seconds[step] += time.process_time() - began

        return call

    with ExitStack() as stack:
        gc.disable()  # a collection would charge one node for the objects of the whole simulation
        stack.callback(gc.enable)
        for name in INPUTS:
            stack.enter_context(patch.object(Amf, name, timed(getattr(Amf, name))))
        cluster = ManyServices(count, (KINDS[kind],))
        for step in STEPS:
            STEPS[step](cluster)
    return seconds
