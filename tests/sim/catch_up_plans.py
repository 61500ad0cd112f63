"""The plan of a short catch-up of all durable services, from node 1 to node 2, and ways to interrupt it."""

from itertools import count

RETURNS_AT = 3.0
"""When node 2 starts again, after it has missed some changes."""

HEAD = """
seed 1
timeouts seqno_unchanged_const=3
keys ckpt.durable=* msg.durable=* amf.fence=/bin/power-off
0 start 1
0 start 2
"""
THREE = HEAD + "nodes 1 2 3\nquorum provider=1\n0 start 3\n"
CLUSTERS = {
    "two": HEAD + "nodes 1 2\nquorum provider=1 two_node=1 wait_for_all=1\n",
    "three": THREE,
    "two of three": THREE + "2.8 leave 3\n",
}
"""In the last, node 1 has quorum only with the node that catches up."""


def client(at, node, service, *verbs, pid=None):
    """Return the steps of a new client, or further steps of the client `pid`."""
    program = f"{node} {pid or pid_of(at, service)}"
    parts = (verb.partition(" ") for verb in verbs)
    lines = [f"{at} {service}.{verb} {program} {rest}\n" for verb, _, rest in parts]
    return "".join(lines if pid else [f"{at} use {program} {service}\n", *lines])


def pid_of(at, service):
    return round(at * 1000) * 10 + ("kv", "ckpt", "msg", "amf").index(service)


def writes(at, node, name, size=20):
    """Return the steps that add a key, a section, a message and a job."""
    return (
        client(at, node, "kv", f"put {name} {size}")
        + client(at, node, "ckpt", "open book end", f"create {name} {size} end")
        + client(at, node, "msg", f"send mail 1 {size} 0")
        + client(at + 0.001, node, "msg", "work jobs 1 60 0", f"put 1 {size}")
    )


FILLED = client(0.9, 1, "msg", "open mail 100000 end") + "".join(
    writes(at, 1, name, 600) for at, name in zip(count(1.1, 0.1), ("kept", "changed", "removed"))
)
MISSED = (
    "1.8 leave 2\n"
    + writes(2.4, 1, "missed", 600)
    + client(2.5, 1, "kv", "put changed 600", "delete removed removee")
    + client(2.5, 1, "ckpt", "open book end", "overwrite changed 1 600", "delete removed")
    + client(2.5, 1, "msg", "get 1 0.1", pid=pid_of(0.9, "msg"))
    + client(2.5, 1, "msg", "work jobs 1 60 0", "take 1 0 ack")
)
RETURN = f"2.9 slow-data 1 0.02\n2.9 slow-data 2 0.02\n{RETURNS_AT} start 2\n"
MEANWHILE = "".join(writes(RETURNS_AT + after, 1, f"meanwhile{after}") for after in (0.2, 0.3, 0.45))

FAULTS = {
    "node loses power": "{at} unplug 2\n5 start 2\n",
    "source loses power": "{at} unplug 1\n",
    "both lose power": "{at} unplug 1\n{at} unplug 2\n5 start 2\n",
    "source stops": "{at} leave 1\n",
    "source restarts": "{at} restart 1 0.2\n",
    "link is cut": "{at} partition 1/2 4\n",
}

ADVICE = "9 confirm-off 2 1\n12 go-on 2\n"
"""The operator's steps. They do nothing unless node 1 is off, or node 2 waits for it."""

PROBED_AT = 14


def catch_up(cluster):
    """Return the plan up to the end of the catch-up, without the line `heal`."""
    return CLUSTERS[cluster] + FILLED + MISSED + RETURN + MEANWHILE


def probes(at=PROBED_AT):
    """Return the end of a plan, in which clients of node 2 write to each service and read the store."""
    return f"heal {at - 1}\n" + writes(at, 2, "probe") + client(at + 0.5, 2, "kv", "read")


def interrupted(cluster, fault, at):
    """Return the whole plan with one fault. A node that it gets fenced starts again, unless it is node 1."""
    others = "6 start 3\n" if cluster == "two of three" else ""
    return catch_up(cluster) + FAULTS[fault].format(at=at) + others + "10 start 2\n" + ADVICE + probes()


BOTH_LOSE_POWER = interrupted("two", "both lose power", 4.5) + client(2.6, 1, "kv", "put large 50000")
"""The large value makes the copy last for two seconds."""

LONG_COPY = (
    THREE + FILLED + client(1.5, 1, "kv", "put large 25000") + "2.95 lose 2\n" + RETURN + "3.6 leave 3\n"
) + writes(4, 1, "alone")
"""Node 3 stops while node 2 copies to a new disk."""

ONLY_SOURCE_IS_LOST = LONG_COPY + "4.6 lose 1\n6 start 3\n" + ADVICE + probes()

JOBS = 600
PLAIN_RESTART = (
    CLUSTERS["two"] + client(1, 1, "msg", "work jobs 1 60 0", *["put 20 1000"] * (JOBS // 20))
) + f"2.5 leave 2\n{RETURN}"
