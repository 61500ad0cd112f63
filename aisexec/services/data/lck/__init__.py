"""The protocol of the lock service. engine.py lists the modules.

All nodes replicate one table of resources, open handles and locks, and each computes the grants itself. The
*coordinator* is the member with the lowest id. It multicasts the ledger's claim, so that the claim applies
from the same point in the total order on all members, and it expires lost nodes. Without a quorum provider,
every partition claims EVERYTHING, and frees the locks of lost nodes at once.

A client's own node may withhold a grant that the table has made. It does so while its lease is expired, while
the current claim would not allow that grant, and for one second after a merge has dropped the resource's
holder.

Failover of a lock
------------------

1. The holder's node fails. At the transitional configuration, all survivors suspend granting.
2. They synchronise, and the coordinator multicasts `SetClaim` with OWN. Only the resources that members
   report in `Holdings` are granted. A member reports what its clients held under an unexpired lease when the
   ring formed, and each free resource that they request, ahead of the request.
3. If the lost node is still running, its lease expires, and it tells its clients that their locks are lost.
4. The ledger releases the node one second after its lease, or when it has been fenced. The coordinator then
   multicasts `SetClaim` with EVERYTHING, and `ExpireNode`. Every member removes the node's locks, and grants
   them and those in doubt to the next waiters.

Merging
-------

In the state exchange, each member announces the highest fencing token that may be in use. Each first sends
`Horizon`, and all keep the highest value. Every member builds the merged table in slices (merge.py has the
rules), and then sends its barrier. The last barrier installs that table, so an aborted synchronisation leaves
the old one.

If the merge drops a waiting request, or grants it from another partition's table, its node requests the lock
again, because the old grant's token may be lower than that of a holder in between.

Invariants
----------

* After the same delivered messages, the table is identical on all members of a ring.
* Nothing is granted between a configuration change and the next `SetClaim`.
* A message that grants a lock without its holder releasing it, or that extends a lease, needs safe delivery.
  A node that is cut off therefore cannot hold a lock whose request the others never received.
* A node never reuses the serial number of a handle or lock.
"""
