"""The protocol of durable state, which follows Viewstamped Replication. engine.py lists the modules.

The service runs only with a quorum provider, and has no clients of its own. A *view* has a number, the
*members* that hold its complete state, the members of earlier views that may not know of it yet, and the
voter sets under which its quorum conditions must hold. A message with another ring's sequence number is
ignored.

States
------

1. Synchronising: journal writes are paused, and every node sends STATUS. The *sources* are the nodes with the
   newest view, its complete state and the highest position. The other nodes will take their state.
2. Unavailable: there is no view, and durable changes fail with TRY_AGAIN. The ring lacks quorum, waits for
   absent nodes, has a member without a quorum provider, or has no use for durable state.
3. Proposed: the ring has a view. Changes are applied and written, but none is committed.
4. Committed: no partition can resume without knowing the view. SAVED messages advance the commit position,
   which releases answers to clients. A new view is proposed when a node has caught up, when the view is
   renewed, and when a bad disk changes the members.

When a ring resumes
-------------------

A quorate ring resumes (`view_change.decide`) if all of these hold:

1. It has a source.
2. No committed change can be confined to members that are absent, have lost their disks, or had begun to
   fetch newer state.
3. No newer view can exist. Either all current and earlier members of the newest view are present with their
   disks, or the other nodes cannot form a quorum, or a node with the complete state has missed no term since
   that view, and its ledger calls the current one sole. With `two_node`, the last requires that the peer has
   left cleanly or was fenced.

A member that is still *loading* its journal sends no STATUS, and the others decide as if it were absent. It
follows their messages and counts the positions. When it has loaded its journal, it forms a new ring. The ring
resumes beside it only if the other members have a majority of the votes, or one of them ended its last ring
with a view (rule LOADING in agreement.py). Checkpoints and queues merge durable and volatile state in one
step, so a loading member leaves both out of its service list.

A cluster that has never committed anything waits for all configured nodes. It forms no first view while a
member reports a damaged journal. A node without a view also reports that once it has seen a view other than a
first one, which it remembers in the file `durable_missing`. It does the same, and forms a new ring, if an
absent node leaves its nodelist while the ring waits for a view.

`aisctl state go-on` overrides these conditions, and starts a new epoch of view numbers. Its sources are the
nodes with the newest complete state in memory (states.py). If some node's disk has a newer one, that node
loads it before the ring accepts the command.

Rules for voters and for catching up
------------------------------------

The journal may lag behind the ledger's file, so each view records its own voters. tests/model/views.pml
checks JOINT and ABANDON, and tests/model/catchup.pml the others.

* JOINT: a view drops the old voters only after a view with the old and the new ones has been committed.
  Otherwise a node commits by the new votes, and the others resume by the old ones.
* ABANDON: a ring does not resume on the ledger's word if the absent nodes cover by any voters of its view.
  Otherwise the same happens while the others have not yet stored the joint view.
* MEMBER: a copy counts as complete only if its node is a member of the view that it has recorded. Otherwise a
  node restarts just after it has caught up, and resumes without a change that only the members have.
* KEEP: a disk keeps its old state until the new one is complete. Otherwise `go-on` finds nothing after a
  crash during a copy.
* OWN_VIEW: the old state keeps its own view and position. Otherwise `go-on` prefers an older state, because
  its node has recorded a newer view.
* SECOND_DISK: a view commits no change if its only member has quorum only with nodes that are catching up.
  Otherwise the loss of one disk of three loses acknowledged changes.

Rules for bad disks
-------------------

A node reports `failing` while a write of its journal has failed or hangs. It keeps the state in memory, and
can be a source. tests/model/catchup.pml checks MEMBER_FIRST and PROMOTE, and tests/model/pair.pml the others.

* MEMBER_FIRST: a non-member records a view only after all members that are not failing have, and at least
  one. Otherwise the only member may lose power before it records the view. No disk then has the newest view's
  state, and even all nodes together need `go-on`.
* PROMOTE: a non-member that has the state in memory, and has waited a second for those records, syncs its
  ring id file and sends READY. The next view has it as a member, so it records that view together with the
  state. Otherwise two good disks wait for a bad one.
* RESIGN: if one of two nodes is failing and the other can have quorum alone, the next view leaves it out. Its
  RESIGN counts in place of its record of the view. Otherwise the failing node misses the view, fences its
  peer and resumes without the peer's changes.
* SURVIVOR: a member is left out, and a previous member's RESIGN counts, only if the other node has kept
  quorum. Otherwise the failing disk holds a view with which its node resumes alone.
* REMEMBER: the view that leaves a member out lists it as a previous member. Otherwise the failing node misses
  the view and goes on alone, and its peer later resumes from that view.

PROMOTE applies only if every quorum includes a node that has recorded the view or sent READY. A bad disk can
lose the ring's number, so a later view could otherwise get a lower number than the promoted node's. The
models assume rising numbers. For the same reason, the second of two nodes that becomes a member records that
view only after the former only member has.

A node that is failing or has no view sends READY only if all members are failing. For the status and for a
shutdown, a promoted node is catching up until its disk has the state. If all members are failing and a node
cannot be promoted, it sends COPIED once it has the state in memory. The shutdown of the last member waits for
that message.

Invariants
----------

* No change is committed before its view is, and only the successor of a committed view drops previous members
  or voters.
* A change is committed when it is on the disks of all members, or on at least two disks whose nodes leave the
  others no quorum, subject to SECOND_DISK.
* Every ring that resumes has all committed changes, unless an operator has forced it or all disks were lost.
* A cluster's first view commits nothing. After it, a node without a view counts as having lost its disk.
* A non-member's state never lets a ring resume without `go-on`, even if the node has caught up and then
  restarted.
* A disk never holds part of a change.
"""
