"""The list of all checkers."""

from __future__ import annotations

from collections.abc import Callable

from aisexec_tools.sim.checkers import (
    agreed_order,
    answers,
    bad_lines,
    boot_time,
    boundedness,
    causal_order,
    configuration_agreement,
    delivered_once,
    fairness,
    false_exclusion,
    group_agreement,
    group_delivery,
    group_views,
    guard_rules,
    last_vote,
    ledger_progress,
    left_behind,
    liveness,
    minority_first,
    needless_stops,
    newcomers,
    next_steps,
    notices,
    one_moment,
    pacing,
    quorum,
    readers,
    references,
    ring_ids,
    rolling_restart,
    safe_delivery,
    self_delivery,
    short_outages,
    slow_fences,
    synchronisation,
    transitional_configuration,
    true_health,
    virtual_synchrony,
)
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.durable import complete_state, go_on, two_disks
from aisexec_tools.sim.edits import newest_data, one_holder, undisturbed, unrelated
from aisexec_tools.sim.services import ckpt, kv, msg
from aisexec_tools.sim.services.amf import (
    fenced,
    held_rows,
    invariants,
    kept_rows,
    least_loss,
    maintained,
    one_active,
    one_mount,
)
from aisexec_tools.sim.services.lck import exclusion
from aisexec_tools.sim.services.registry import SERVICES

Checker = Callable[[History], None]
"""A checker raises Violation if the history breaks its property."""

_OF_EDITS: tuple[Checker, ...] = (one_holder.check, undisturbed.check, unrelated.check, newest_data.check)

WITH_EDITS: tuple[Checker, ...] = (*_OF_EDITS, invariants.check, needless_stops.check, held_rows.check)
"""The checkers for a plan that edits amf.conf. The other checkers of AMF know services by their names."""

ALL: tuple[Checker, ...] = (
    ring_ids.check,
    transitional_configuration.check,
    configuration_agreement.check,
    delivered_once.check,
    agreed_order.check,
    virtual_synchrony.check,
    safe_delivery.check,
    self_delivery.check,
    causal_order.check,
    synchronisation.check,
    quorum.check,
    false_exclusion.check,
    minority_first.check,
    one_moment.check,
    group_views.check,
    group_agreement.check,
    group_delivery.check,
    *guard_rules.CHECKERS,
    boot_time.check,
    go_on.check,
    *(check for service in SERVICES.values() for check in service.checkers),
    complete_state.check,
    two_disks.check,
    *_OF_EDITS,
    true_health.check,
    next_steps.check,
    kept_rows.check,
    held_rows.check,
    least_loss.check,
    notices.check,
    bad_lines.check,
    ledger_progress.check,
    short_outages.check,
    needless_stops.check,
    newcomers.check,
    rolling_restart.check,
    last_vote.check,
    slow_fences.check,
    references.check,
    left_behind.check,
    answers.check,
    pacing.check,
    readers.check,
    fairness.check,
    liveness.check,
    boundedness.check,
)
"""Checkers of basic properties run first, because a wrong configuration makes messages look wrong too."""

WITHOUT_LOSS: tuple[Checker, ...] = (
    kv.kept.check,
    kv.linearizable.check,
    kv.leases.check,
    kv.watches.check,
    ckpt.power.check,
    msg.power.check,
    msg.once.check,
    msg.jobs_kept.check,
)
"""The checkers that "go-on bound" replaces in a run in which `go-on` has given up newer data."""

WITH_OPERATOR: tuple[Checker, ...] = (
    transitional_configuration.check,
    configuration_agreement.check,
    agreed_order.check,
    virtual_synchrony.check,
    safe_delivery.check,
    *guard_rules.CHECKERS,
    exclusion.check,
    one_active.check,
    one_mount.check,
    fenced.check,
    boot_time.check,
    maintained.check,
    last_vote.check,
    invariants.check,
    go_on.check,
    complete_state.check,
    next_steps.check,
    kept_rows.check,
    held_rows.check,
    least_loss.check,
    needless_stops.check,
    true_health.check,
)
"""The checkers for a plan with an operator. The others assume a fixed nodelist, or a run that settles."""
