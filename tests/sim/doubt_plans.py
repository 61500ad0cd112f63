"""Plans in which node 3 is cut off just as it is granted a lock: one for each clause of locks.pml.

A sender delivers its own safe message first, so the others see the last steps only in their transitional
configuration. Node 1 then asks for the lock.
"""

from aisexec_tools.sim.plans.plan import parse

HEAD = """
seed 1
nodes {nodes}
network latency=0.001 spread=0
timeouts token=0.4 consensus=0.48 token_retransmit=0.095 hold=0.066 lease=3.0
quorum provider=1
heal 7
1 use 1 11 lck
1 lck.open 1 11 one
1 use 2 12 lck
1 lck.open 2 12 one
1 use 3 13 lck
1 lck.open 3 13 one
1 use 3 23 lck
1 lck.open 3 23 two
{cut:.4f} partition {sides} 1
{then:.4f} partition {others}/3 4.9
3.5 lck.hold 1 11 1000
"""

BEHIND_NODE_2 = """
1.5 lck.lock 2 12 exclusive 1
1.6 lck.hold 3 13 1000
2 lck.lock 3 23 exclusive 1
2.0015 lck.unlock 2 12
"""
BESIDE_NODE_2 = """
1.5 lck.lock 2 12 shared 1
2 lck.lock 3 13 shared 3
2.3 lck.unlock 2 12
3.7 lck.use 3 13
3.8 lck.use 3 13
3.9 lck.unlock 3 13
"""

STEPS = {
    "lck-doubt-waiting": BEHIND_NODE_2,
    "lck-doubt-sent": BEHIND_NODE_2,
    "lck-doubt-late": "2 lck.hold 3 13 1000\n",
    "lck-doubt-exclusive": BESIDE_NODE_2,
    "lck-doubt-stayed": BEHIND_NODE_2,  # node 2 is lost too, and returns without the lock
}
CUTS = [2.0005 + step / 1000 for step in range(8)]
CRITICAL = dict.fromkeys(STEPS, 2.0025) | {"lck-doubt-exclusive": 2.0045, "lck-doubt-stayed": 2.0035}
"""The cut at which each planted fault gives the lock a second holder."""


def plan(fault, cut):
    nodes, sides = ("1 2 3 4 5", "1,4,5/2,3") if fault == "lck-doubt-stayed" else ("1 2 3", "1,2/3")
    starts = "".join(f"0 start {node}\n" for node in nodes.split())
    others = ",".join(node for node in nodes.split() if node != "3")
    head = HEAD.format(nodes=nodes, sides=sides, others=others, cut=cut, then=cut + 0.001)
    return parse(head + starts + STEPS[fault])
