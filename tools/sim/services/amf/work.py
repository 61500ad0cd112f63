"""The random AMF workload of one simulated client."""

from __future__ import annotations

from random import Random

from aisexec_tools.sim.plans.step import Step, Times, Worker
from aisexec_tools.sim.services.amf.cluster import MEMBERS, REPLICATED, SA_AWARE, SERVICES
from aisexec_tools.sim.services.amf.left_alone import instance_name

CALLBACKS = ("start", "active", "standby", "quiesced", "quiescing", "remove", "healthcheck", "terminate")
"""The callbacks into which a fault can be injected."""

MAINTENANCE_TIME = 3.0
"""Seconds for which the workload keeps maintenance on."""

SETTLING = 6
"""The token timeouts that recovery may take, in addition to SETTLING_TIME."""

SETTLING_TIME = 8.0
"""The seconds that recovery may take for leases, the cluster's startup and repeated checks."""


def settling(times: Times) -> float:
    """Return the seconds after the last fault by which all services must be running again."""
    return SETTLING * times.timeout + SETTLING_TIME


def draw_work(worker: Worker) -> list[Step]:
    """Return random steps for one client: registrations, faults, restarts and commands."""
    draw = worker.random
    steps = [worker.step("amf.watch", f"{settling(worker.times):.4f}", at=worker.begin)]
    if draw.random() < 0.7:
        steps.append(worker.step("amf.register", at=worker.begin))
        for _ in range(draw.randint(0, 4)):
            what = draw.choice(("unregister", "register", "report", "clear", "silent"))
            more = (worker.span(0.1, 0.5, 2),) if what == "silent" else ()
            steps.append(worker.step(f"amf.{what}", *more))
    for _ in range(draw.randint(0, 4)):
        what = draw.choice(("kill", "kill", "kill", "fail", "ill", "stuck", "busy", "guard", "kill_first"))
        service = draw.choice((*SERVICES, *SA_AWARE))
        if what == "guard":
            steps.append(worker.step("amf.guard"))
        elif what == "kill_first":
            steps.append(worker.step("amf.kill_first", "two"))
        elif what == "kill":
            steps.append(worker.step("amf.kill", service))
        else:
            steps.append(worker.step(f"amf.{what}", service, worker.span(0.1, 0.5, 2)))
    for _ in range(draw.randint(0, 2)):
        what = draw.choice(("kill", "kill", "ill"))
        more = (worker.span(0.1, 0.5, 2),) if what == "ill" else ()
        steps.append(worker.step(f"amf.{what}", REPLICATED[0], *more))
    if draw.random() < 0.2:
        how = draw.choice(("fails", "lies"))
        steps.append(worker.step("amf.outlets", how, worker.span(1, 3)))
    for _ in range(draw.randint(0, 3)):
        steps += _command_with_faults(worker)
    if draw.random() < 0.5:
        steps.append(worker.step("amf.restart", draw.choice(("kill", "upgrade"))))
    if draw.random() < 0.3:
        steps += _maintenance(worker)
    # A generator of its own leaves the other steps of every seed as they are.
    owner = worker._replace(random=Random(f"{worker.pid} {worker.begin}"))
    if owner.random.random() < 0.2:
        steps += _service_maintenance(owner)
    return steps


def _service_maintenance(worker: Worker) -> list[Step]:
    """Return steps that turn maintenance on and off for one service, whose owner stops it meanwhile."""
    service, begin = worker.random.choice((*SERVICES, *REPLICATED)), worker.at()
    entity = instance_name(service)
    return [
        worker.step("amf.order", "maintenance_on", entity, at=begin),
        worker.step("amf.kill", service, at=round(begin + MAINTENANCE_TIME / 4, 4)),
        worker.step("amf.order", "maintenance_off", entity, at=round(begin + MAINTENANCE_TIME, 4)),
    ]


def _maintenance(worker: Worker) -> list[Step]:
    """Return steps that turn maintenance on and off, for one node or for the cluster."""
    where = worker.random.choice(("cluster", f"node{worker.node}"))
    begin = worker.at()
    return [
        worker.step("amf.order", "maintenance_on", where, at=begin),
        worker.step("amf.order", "maintenance_off", where, at=round(begin + MAINTENANCE_TIME, 4)),
    ]


def _command_with_faults(worker: Worker) -> list[Step]:
    """Return an administrative command, together with faults in the callbacks that it causes."""
    draw, at = worker.random, worker.at()
    service, steps = draw.choice((*SA_AWARE, *SA_AWARE, MEMBERS)), []
    for _ in range(draw.randint(0, 2)):
        how = draw.choice(("slow", "crash") if service == "four" else ("slow", "crash", "hang"))
        callback = draw.choice(CALLBACKS)
        steps.append(worker.step("amf.spoil", service, callback, how, worker.span(0.5, 2), at=at))
    match draw.choice(("si_swap", "si_swap", "restart", "lock", "shutdown", "guard", "")):
        case "":
            pass
        case "guard":
            steps.append(worker.step("amf.guard", at=at))
        case "si_swap" | "restart" as order:
            steps.append(worker.step("amf.order", order, f"safSi={service},safApp={service}", at=at))
        case order:
            unit = f"{service}/node{worker.node}"
            steps.append(worker.step("amf.order", order, unit, at=at))
            steps.append(worker.step("amf.order", "unlock", unit, at=worker.at(at)))
    return steps
