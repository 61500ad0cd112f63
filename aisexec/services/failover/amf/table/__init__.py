"""The replicated table: which unit has which role, and the rules that change it.

Every participating node applies the same messages in the same order, so all hold the same table. Nothing in
this package sends a message, reads a clock or starts a process.

Messages carry only observations and commands, because every node computes the assignments itself:

* After each synchronisation, a partition assigns nothing. `Go` then allows nothing (0), everything (1) or
  only the instances that a `Keep` has named (3). It counts only from the participating member with the lowest
  id.
* A node is ready from its `NodeIdle` or `NodeRunning` until its `NodeLeaving` or a `ReleaseNode`. It is
  unleased from the end of maintenance until its `LeaseConfirmed`.
* An assignment has a role and a serial, and is done once it is confirmed. It may be active from an ACTIVE
  role until another role is confirmed, the unit fails or its node is released.
* With a quorum provider, `ReleaseNode` is sent only after the ledger has released the node, or the node has
  sent `MismatchIdle`.
* Apart from that, a message with another digest changes no table. If it comes from a participating member,
  the nodes form a new ring and compare their files.
"""
