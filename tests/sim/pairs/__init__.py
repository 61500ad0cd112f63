"""The table of pairs: one lasting defect and one ordinary event (docs/internals/simulation.md).

table             the pairs, and what is expected of each
cluster           the simulated cluster with its services and clients
defects, events   how each defect and each event is played
play              the phases of a run
checkers          the three properties that are judged while the defect lasts

The clusters are two fenced nodes, and three nodes with and without fencing. Each has the files of `aisctl
init`, an agent, a program, a unit, a replicated database, and clients that keep writing keys. A pair that may
need a fence is played with an ideal device and with a slow one.

The event begins once the defect's documented time for detection has passed. 25 s after the event, and 25 s
into a long cut, the test reads each node's status, and tries a write and a lock there. It demands that:

* the store, locks and each service serve, unless `must_serve` in table.py lets them wait;
* a fence hits only a node that is cut off for longer than the lease, one of two nodes that have lost contact,
  or a node whose stop has failed or whose daemon cannot start;
* a node says "available" or "healthy" only of what works, and names the defect once something has triggered
  it.

The test then repairs the disk, starts all nodes, and reads every acknowledged key on each. The safety
checkers of the profile `operator` also run, with "exclusive resources", "newest data", "two disks" and "store
durability".

The seed decides which node is bad, and so whether it has the primary. With the seeds 200 to 399, machines
boot up to two minutes apart, and a fenced cluster has a cold start before its defect.
"""
