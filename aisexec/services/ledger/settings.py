"""Builds a charter from this node's configuration. That charter applies only after a term adopts it."""

from __future__ import annotations

from dataclasses import replace
from math import ceil
from typing import Final

from aisexec.services.base.lease import LEASE_KEY, configured_lease
from aisexec.services.base.service import Context
from aisexec.services.corosync.votequorum import view
from aisexec.services.fencing.fencer import FenceConfig
from aisexec.services.ledger.charter import Charter, FenceScope, Use, Voters
from aisexec.services.ledger.facts import Services, Status

TAKEOVER_KEYS: Final = {Use.LOCKS: "lck.two_node_takeover", Use.SERVICES: "amf.two_node_takeover"}

KEYS: Final = (
    "runtime.config.totem.token", "runtime.config.totem.consensus", LEASE_KEY, *TAKEOVER_KEYS.values(),
    "amf.fence", "amf.fence_required", *view.KEYS,
)  # fmt: skip
"""The prefixes of the cmap keys on which the charter depends."""


def configured_charter(context: Context) -> Charter:
    """Return the charter that this node's corosync.conf and cmap keys describe, without what AMF adds."""
    quorum = view.quorum_view(context)
    votes = quorum.votes or ((context.nodeid, 1),)
    stands_alone = len(quorum.votes) == 1 or quorum.is_pair
    is_proof_only = stands_alone or quorum.may_be_shared or not quorum.votes
    uses = (use for use, key in TAKEOVER_KEYS.items() if quorum.is_pair and context.map.text(key) == "yes")
    fencing = FenceConfig(context)
    fenceable = (nodeid for nodeid, _ in votes if fencing.is_configured and fencing.has_device(nodeid))
    return Charter(
        Voters(votes, quorum.tie_breaker, quorum.device, is_proof_only, stands_alone),
        ceil(1000 * configured_lease(context)),
        quorum.device_ms,
        fencing.is_required,
        Use(sum(uses)),
        scope=FenceScope(is_limited=True, fenceable=tuple(fenceable)),
    )


def with_services(configured: Charter, nodeid: int, services: Services) -> Charter:
    """Return a node's wish: its configured charter, with the hosts of services and its own maintenance."""
    scope = replace(configured.scope, hosts=tuple(sorted(services.hosts)))
    unleased = (nodeid,) if services.wants_unleased else ()
    return replace(configured, unleased=unleased, scope=scope)


def fence_policy(status: Status) -> set[str]:
    """Return the fence policy keys that are enabled in a member's configuration."""
    keys = {key: use in status.wish.takeover for use, key in TAKEOVER_KEYS.items()}
    keys |= {"amf.fence": status.can_fence, "amf.fence_required": status.wish.requires_fence}
    return {key for key, is_on in keys.items() if is_on}
