"""Planted faults for the checker "needless stops". Each takes out the fix of a fault that real nodes had."""

from __future__ import annotations

from aisexec.net.knet.view import KnetLinks
from aisexec.services.failover.amf.runner.node_probes import Probe
from aisexec.services.fencing import silent_devices
from aisexec.services.ledger import terms
from aisexec_tools.sim.checkers.needless_stops import PROPERTY
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("survivals")


@MUTATIONS.add("old-link-failure", "a node reports the failure of a link that is back", PROPERTY)
def _old_link_failure() -> Patches:
    return [(Probe, "may_have_ended", False), (Probe, "_on_new_verdict", lambda self, has_failed: None)]


@MUTATIONS.add("link-failure-queued", "a report waits in the send queue until the link is back", PROPERTY)
def _link_failure_queued() -> Patches:
    return [(Probe, "_on_new_verdict", lambda self, has_failed: None)]


@MUTATIONS.add("no-early-term", "no lease is renewed before the last barrier", PROPERTY)
def _no_early_term() -> Patches:
    return [(terms, "begin_early_term", lambda facts, term, now: None)]


@MUTATIONS.add("slow-pings", "an unreachable node is pinged at the usual rate", PROPERTY)
def _slow_pings() -> Patches:
    return [(KnetLinks, "retry_unreachable", lambda self, interval: None)]


@MUTATIONS.add("off-to-silent-device", "a pair sends `off` to a fence device that does not answer", PROPERTY)
def _off_to_silent_device() -> Patches:
    return [(silent_devices, "USABLE", tuple(silent_devices.State))]
