"""The local replica of a service: its role, its driver, and the state that outlasts the daemon.

A `LocalUnit` holds these parts, and they know nothing of it. The tasks that work on the unit are in
runner/replica_*.py, and the rules that all nodes share are in table/.

Which replica may be promoted
-----------------------------

An OCF agent knows how far its own replica has come, but not what happened while its node was off. AMF
therefore keeps a *record* for each service with one primary (table/replica_record.py), and promotes only the
replicas that the record lists as *current*. The agent's scores choose among those. Current are the primary,
and the members whose replica runs beside it, was notified of it, and is not *barred* by a negative score.

The record is a persistent cluster attribute, so every member stores it, and the highest version wins a merge.
Only the primary's node changes it (cluster/replica_keeper.py). That node sends a version once the previous
one is *committed*: it is on the node's own disk, and on the disks of all members, or of so many that they
have quorum together with the voters that have no disk.

Why a stale replica is never promoted
-------------------------------------

First, the record is committed before the action that depends on it:

* Before the agent's `promote` runs, the record names the node as the primary, and no absent node as a
  *contender*. Only a contender can have written a newer record.
* Before a primary's agent is told that its attribute for another node or the cluster is set, the absent and
  the barred replicas are no longer current. A synchronous primary waits for that before it continues alone.
* Before a replica counts as current, it is a contender.

An agent that continues without setting an attribute, or that replicates asynchronously, can still lose the
writes that it acknowledged before the record changed. If fencing is required, one node of a pair changes
neither the contenders nor the attributes until it has fenced its peer.

Second, a partition trusts its record only if no newer one can exist. In each ring, every member restores its
attributes and then sends a `ReplicaReport`. No replica is promoted until all reports have arrived, and one
member is *certain* for one of these reasons:

* It was certain before, and the ledger has missed no term since, as in an ordinary failover.
* It has the running primary, as after a merge or a restart of the daemon.
* All contenders are members and still have their attribute file, as when a lone primary reboots.
* The members that still have their attribute file share a node with every possible quorum.
* All nodes of the service and all contenders are members, as at the first start.
* An operator has run `promote --accept-data-loss`. A former primary that never meets the operator's record
  still takes itself for current.

With `two_node` and neither required fencing nor `two_node_takeover`, a primary continues when the cable is
cut. Its peer therefore stops being certain as soon as it loses the primary's node. `confirm-off` proves that
a node is off, and says nothing about what it wrote.

With a quorum device, one node of a pair stays certain until the device refuses it or its votes have a break.
Losing the peer causes no refusal, because corosync-qnetd does not answer until the peer has reported its own
ring, has disconnected or has timed out.

A service with several primaries has no record, and neither has a ring in which a member lacks a quorum
provider. tests/model/replicas.pml checks the rules of the record.
"""
