"""Where each program of `programs/` runs, and what its user expects of it."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from tests.ordinary import judge


class Program(NamedTuple):
    roles: Mapping[str, tuple[int, ...]]
    """The nodes on which each function of the program runs. A C program gets the role as its argument."""
    checks: tuple[Callable, ...] = ()
    burst: int = 100
    """The number of requests in a burst."""
    count: int = 0
    """The number of requests in the other scenarios. 0 means a trickle until the scenario ends."""
    needs: str = ""
    """An attribute of libais that earlier releases lack."""
    is_timed: bool = False
    """True if the burst tests a promise about speed. It then runs alone, with a higher priority."""
    is_quiet: bool = False
    """True if the program waits for a timer of the daemon. In a reload, no busy program shares its ring."""
    has_short_timeout: bool = False
    """True if the program sets a timeout that a busy machine exceeds. It must not expire in its burst."""


# Node 2 is cut off, and restarts first.
QUEUE = {"shop": (1,), "worker": (2, 3)}
COUNTER = {"cashier": (1, 2), "auditor": (3,)}
CANDIDATES = {"candidate": (1, 2, 3)}
ALL_NODES = [1, 2, 3]

JOBS = (judge.all_done, judge.done_once)
MESSAGES = (judge.done_or_reported, judge.done_once)
SERVED = (*JOBS, judge.survives("worker"))
LED = (judge.one_leader, judge.survives("candidate"))
TOTAL = (judge.total_is_right,)
EVENTS = (judge.received_or_told("subscriber"),)

PROGRAMS = {
    # Work queues
    "billing_worker": Program(
        {**QUEUE, "accountant": (3,)},
        (*JOBS, judge.no_dead_letters("burst", "dependency", "restart", "cut", "reload")),
    ),
    "plain_worker": Program({"shop": (1, 2), "worker": (2, 3)}, JOBS),
    "logging_worker": Program(QUEUE, JOBS),
    "rejecting_worker": Program(QUEUE, JOBS),
    "thread_pool_worker": Program(QUEUE, JOBS),
    "busy_pool_worker": Program({"shop": (1,), "worker": (3,)}, JOBS, burst=12, count=12),
    "process_pool_worker": Program(QUEUE, JOBS),
    "task_worker": Program({"shop": (1, 2), "worker": (2, 3)}, JOBS),
    "batch_worker": Program(QUEUE, JOBS, burst=300),
    "long_job": Program(
        {"shop": (1,), "worker": (2,), "operator": (3,)},
        (*JOBS, judge.no_dead_letters("burst", "dependency", "reload")),
        burst=1,
        count=1,
    ),
    "kept_job": Program({"shop": (1,), "worker": (3,)}, JOBS, burst=1, count=1),
    "draining_script": Program({"script": (1,)}, JOBS, burst=5),
    "dead_letter_review": Program({"operator": (1,)}, JOBS, burst=3, count=1),
    "peeking_script": Program({"script": (2,)}, burst=1, count=1),
    "delayed_jobs": Program(QUEUE, (*JOBS, judge.not_before(2))),
    # The library's loops
    "with_job": Program(QUEUE, JOBS, burst=2, count=2, needs="Job.__enter__"),
    "async_with_job": Program(QUEUE, SERVED, needs="Job.__aenter__"),
    "serving_threads": Program(QUEUE, SERVED, needs="Queue.serve"),
    "serving_tasks": Program(QUEUE, SERVED, needs="Queue.aserve"),
    "leading": Program(CANDIDATES, LED, needs="Connection.lead"),
    "leading_tasks": Program(CANDIDATES, LED, needs="AsyncConnection.lead"),
    # Locks and leaders
    "leader_loop": Program(CANDIDATES, (judge.one_leader,)),
    "locked_counter": Program(COUNTER, TOTAL, burst=50),
    "task_under_lock": Program(COUNTER, TOTAL, burst=50),
    "thread_under_lock": Program(COUNTER, TOTAL, burst=50),
    "c_counter": Program(COUNTER, TOTAL),
    "many_locks": Program({"updater": (2,)}, burst=1, is_timed=True),
    "claiming_shards": Program({"claimer": (2,)}, (judge.all_done,), burst=1, is_timed=True),
    "background_tasks": Program({"server": (2,)}, (judge.all_done,), burst=20),
    "c_orphan_lock": Program({"importer": (2,)}, (judge.all_done,)),
    # Events
    "publishing_loop": Program({"publisher": (1,), "subscriber": (2,)}, EVENTS, burst=40_000, is_timed=True),
    "c_events": Program({"publisher": (1,), "subscriber": (2,)}, EVENTS, burst=40_000, is_timed=True),
    "hurried_publisher": Program(
        {"camera": (1,), "second_camera": (1,), "recorder": (2,)},
        burst=400,
        is_timed=True,
        has_short_timeout=True,
    ),
    "async_events": Program({"publisher": (2,), "subscriber": (1, 2)}, EVENTS, burst=1000),
    "cache_invalidation": Program({"editor": (1,), "server": (2, 3)}, (judge.shows_all_requests("server"),)),
    # The key-value store
    "swapping_counter": Program(COUNTER, TOTAL, burst=50),
    "rate_limiter": Program(COUNTER, TOTAL, burst=50),
    "expiring_sessions": Program(
        {"login": (1, 3), "logout": (1, 3)}, (judge.all_done, judge.not_before(6), judge.not_after(6))
    ),
    "seat_reservation": Program(
        {"booking": (1,), "box_office": (1, 3)},
        (judge.all_done, judge.not_before(12)),
        burst=1,
        count=1,
        is_quiet=True,
    ),
    "heartbeat_key": Program({"server": (1, 3), "monitor": (1,)}, (judge.no_false_alarm,)),
    "service_registry": Program(
        {"server": (1, 2, 3), "balancer": (1,)}, (judge.shows("balancer", ALL_NODES),)
    ),
    "watching_task": Program(
        {"administrator": (1,), "server": (2,)}, (judge.all_done, judge.received_or_told("server"))
    ),
    # Dictionaries and checkpoints
    "popping_dictionary": Program({"shop": (1,), "redeemer": (2, 3)}, MESSAGES, burst=300),
    "text_values": Program({"shop": (1,), "worker": (3,)}, JOBS, burst=5),
    "reopening_counter": Program(COUNTER, TOTAL, burst=20),
    "volatile_registry": Program(
        {"server": (1, 2, 3), "balancer": (1,)}, (judge.shows("balancer", ALL_NODES),), burst=1
    ),
    "checkpoint_sections": Program(
        {"switch": (2,), "standby": (1, 3)}, (judge.shows_all_requests("standby"),)
    ),
    # Message queues
    "request_reply": Program({"client": (1,), "server": (2,)}, JOBS),
    "c_messages": Program({"sender": (1, 2), "reader": (2,)}, MESSAGES, burst=500),
    # Groups and membership
    "group_chat": Program(
        {"member": (1, 2, 3)}, (judge.received_or_told("member"), judge.same_order), burst=500
    ),
    "evs_news": Program(
        {"sender": (1, 3), "listener": (1, 2)},
        (judge.received_or_told("listener"), judge.same_order),
        burst=500,
    ),
    "member_list": Program(
        {"tracker": (1, 2), "poller": (2,)},
        (judge.shows("tracker", ALL_NODES), judge.shows("poller", ALL_NODES)),
    ),
    "quorum_monitor": Program({"monitor": (1, 2)}, (judge.shows("monitor", ALL_NODES),)),
    # Services without the daemon
    "c_timers": Program({"scheduler": (2,)}, (*JOBS, judge.not_before(1)), burst=1000),
    "supervised_import": Program({"importer": (2,)}, JOBS),
}
