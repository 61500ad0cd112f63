"""The protocol of the message service. engine.py lists the modules, and work/ describes work queues.

One client in the cluster at a time has a queue open for reading, and any client can send to it. A message has
the same form in memory, on the wire and in the journal (items.py).

States
------

In each new ring, a node first repeats its removals that were still in flight (FLUSHING). The members then
announce their origins (EXCHANGING), and merge if these differ (MERGING). The service is SERVING once all
services have synchronised, unless it has to wait for quorum (`partition: wait`).

Outside SERVING, clients read nothing. While the node waits for quorum, it holds their changes as requests,
and withholds the results of those in flight. When its lease expires, the former get TRY_AGAIN and the latter
TIMEOUT. `Close` is sent without quorum, so that a reader that has gone does not win its queue in the merge.

Between a transitional configuration and the end of synchronisation, members can deliver different messages.
In that period no send is refused because a queue is full, so a queue can exceed its size until it is drained.

`Taken` removes the messages that a reader has got, and names them by position. A merge renumbers positions,
so each `Taken` carries an *epoch*, and nodes in another epoch ignore it. With `removal: first`, it is
delivered safely, and committed for a durable queue, before the reader gets its answer.

Merging
-------

The nodes of one origin are a *partition*. Its lowest node sends a snapshot, which lists the messages without
their contents (delay_transfer.py has an exception). merge.py applies these rules:

1. Observed removal wins. If a partition has applied an operation and no longer has its result, the result
   stays deleted. The version vectors that show this cover each node's last 16 incarnations.
2. Messages survive unless a partition that has their queue has removed them. A refusal for lack of room
   counts as a removal only in the sender's partition. If a partition had lost some contents, each sender's
   messages are sorted back into the order of sending.
3. An unlink or expiry wins, unless another partition has opened the queue or sent to it without the deleting
   partition's knowledge. An open queue always survives, but without its name if it was unlinked. The last 256
   tombstones tell an unlink from an expiry. So does a `LeftOpenEntry` for each queue that an absent node had
   open and that has not expired.
4. Queues of the same name become one. The oldest absorbs the others, and each priority gets the largest size.
   If the oldest thereby becomes durable, it takes the durable queue's creation flags and retention time.
5. The first opener keeps a queue that was open in several partitions.
6. Groups of the same name become one, with the oldest one's policy and the members of all. Rule 1 applies to
   groups and to memberships.
7. Only partitions that contain a source of the durable-state service decide which durable queues exist and
   what they hold. If it names no sources, all partitions count. A client whose change is discarded gets
   TIMEOUT. Version vectors do not survive a restart, so between two source partitions, a message that one has
   only loaded from disk and the other lacks counts as read.
8. Departed nodes lose their open queues and awaited replies.

If every member has messages and offers blocks, the members first multicast the ids of their blocks
(blocks.py), and snapshots name a block that all have by its id. A returning node therefore fetches only the
blocks that have changed. If only one partition has up-to-date durable state, each of its durable queues
survives as a whole, unless it is merged with a volatile copy of itself or with a volatile queue that has
delayed jobs.

After the merge, a node has a placeholder for each message whose content it lacks. Service resumes at once,
and a reader waits when it reaches a placeholder. The lowest node of the first partition that has a content
sends it in `Contents` messages of about 32 KiB, beginning with the queue that lacks the fewest. Each node
multicasts `Complete` when it has all. If the last holder leaves first, the placeholder is set aside until a
later merge brings the content back.

A running node that goes back to the durable queues of its journal announces ring 0 as its origin, as after a
restart. It keeps its volatile queues. Changes that still await their commit count as discarded, on every
member.

Invariants
----------

* Members of a synchronised ring have the same queues, with the same messages at the same positions. Only
  contents may be missing.
* A name belongs to at most one linked queue, and a queue has at most one opener. An open queue is never
  deleted.
* A redirection always leads to an older queue, so redirections form no cycle.
* A reader's removals are delivered before its `Close`.
* A change to a durable queue is acknowledged only when it is committed.
* A volatile queue cannot become durable while any member lacks contents.
* With `guarantee: safe`, a change that is delivered during a membership change is acknowledged only when no
  member lacks contents.
"""
