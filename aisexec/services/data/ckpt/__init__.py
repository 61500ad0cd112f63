"""The protocol of the checkpoint service. engine.py lists the modules, and merge.py has the merge rules.

A checkpoint's id is the node and serial number of the open that created it. Its *version* is a vector with
the serial number of each node's last applied operation. An *epoch* is the period between two merges. Its
number is the low 31 bits of the sequence number of the ring in which it began.

An operation other than a close or an upload carries the client's request. From LEVEL_2_2_0 on, that can be a
batch of up to 256 sections (batches.py). Digests and heads travel in parts of up to 32 KiB.

States of a node
----------------

1. Operational: operations are applied and answered.
2. Transitional, from a ring change: operations are applied, but the answers to successful changes are held
   back, because other members may deliver different operations.
3. Exchanging, in the new ring: no operations are sent, and delivered ones are discarded. The nodes exchange
   digests and heads (sync.py).
4. Merging: every node computes the same result. A held-back operation that the chosen version lacks is sent
   again. The others are answered when the node is operational again. With `partition: wait`, that needs a
   merge with quorum, and all members must have the checkpoint.

A copy that lacks the chosen version then goes through the phases of `receiver.Phase`. It fetches the list of
sections, while it buffers later operations and local requests for the content wait. It then fetches the
sections whose revision it lacks from the lowest node with a complete copy, and multicasts COMPLETE.

Deleted and missing checkpoints
-------------------------------

A tombstone deletes a checkpoint if it covers the checkpoint's version or has a newer change under quorum,
unless a client has the checkpoint open. Only the newest tombstones are kept. A digest therefore also has the
spans of seen.py. They apply to ordinary checkpoints, and a merge cuts the ids that it drops for other reasons
out of them.

A digest ends with the sender's missing and incomplete checkpoints, each with its remaining wait and the nodes
that may have it (missing.py). The wait runs only in a synchronised ring with quorum, and a node that takes
part in a merge is no longer awaited. For 1 s after a refused call, and while a call waits for a transfer, the
node reports a stall, which suspends health checks.

A handle keeps its checkpoint's id. Each merge attaches it to that checkpoint, or to the one that replaces it
in that merge, unless it was written to under quorum and has lost its name. A handle never moves to a later
checkpoint by name alone, to a fallback that has never been written to, or from a durable checkpoint to a
plain fallback.

Invariants
----------

* Copies of a checkpoint with equal versions have equal content.
* An operation takes effect only in the epoch in which it was sent, and an operation on sections only if its
  sender has a complete copy.
* At most one linked checkpoint has a given name.
* A node keeps its previous copy until a transfer is complete, and falls back to it if all complete copies are
  lost.
* No handle is without its checkpoint while the ring has that checkpoint, and such a handle never gets
  NOT_EXIST.
* With a quorum provider, a partition without quorum does not delete unused checkpoints.
* A change to a durable checkpoint is neither acknowledged nor readable before it is committed. The answer to
  a read is made at once, and sent when the changes that it shows are committed. A ring change discards it,
  and the read is served again.
* With `guarantee: safe`, it is also neither acknowledged nor readable before all members have received it.
"""
