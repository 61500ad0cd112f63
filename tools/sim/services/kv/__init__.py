"""The key-value store in simulated clusters.

    workload, program, work     the clients
    calls, recorded             what they have seen, in a form that real clients can record too
    model, clues, streams, replay   rebuild the store from that
    linearizable, kept, growing, leases, ttl, watches, serving   the checkers

The checkers judge nothing if every disk was lost. A node may answer late while it is paused or synchronising,
and a lease has to end only after the last fault.

The same workload and checkers run on three real nodes, under kills, pauses and partitions:

    AISEXEC_CHAOS_SECONDS=90 pytest -s --tier ci tests/cluster/test_kv_histories.py
"""

from aisexec_tools.sim.services.kv import growing, kept, leases, linearizable, serving, ttl, watches
from aisexec_tools.sim.services.kv.mutations import MUTATIONS
from aisexec_tools.sim.services.kv.program import KvProgram
from aisexec_tools.sim.services.kv.work import draw_work
from aisexec_tools.sim.services.simulated import SimulatedService

CHECKERS = (growing, kept, linearizable, leases, ttl, watches, serving)

KV = SimulatedService(
    KvProgram,
    "use the key-value store",
    draw_work,
    checkers=tuple(module.check for module in CHECKERS),
    mutations=MUTATIONS,
)
