"""Work queues: a job stays in its queue until a worker acknowledges it, and one worker holds it at a time.

A work queue is an ordinary queue with a flag, so it is merged and journalled like any other. The modules are:

    jobs            the stored form of a job
    messages        what nodes multicast, and its encoding
    holds           the replicated record of which worker holds which job
    delays          delayed jobs, and the timers that end their delays
    confirmations   answers that wait until no failure can undo their operation
    replica         applies the messages, and agrees on the holds in each new ring
    workers         the workers on this node, and their timeouts
    begins          stores lasting deliveries, so that they count after a stop of all nodes
    requests        requests of local clients

Jobs and holds
--------------

A work queue is a persistent queue with the creation flag 0x10000 and room only at priority 2. A job's count
of failed deliveries takes the place of a message's sender id. aisexec_ipc.layouts.msg_work has the requests
and notices of clients.

A *hold* records that a worker has been granted a job. Every node computes the same grants from the delivered
`Want` messages, so a grant needs no message of its own. Only the worker's node runs the timeout, and sends
`Settle` when it passes. Extending a hold therefore needs no message either.

Once the members of a new ring have agreed on the holds (replica.py), each node tells its workers which jobs
they have lost, and returns the jobs that none of them has. The lowest node returns those of absent nodes. A
queue grants and moves no job until each node that sends its contents has sent `Supplied`.

In a transitional configuration, `Put` and `Declare` are applied, as `Send` is. `Put` is acknowledged when it
is committed, or for a volatile queue when it is delivered safely. If the ring breaks first, the answer waits
until the holds are agreed again and the queue is supplied.

A `Settle` includes its worker's next `Want`. If a worker has asked again within 50 ms of its last ack 16
times in a row, its node sends that `Want` *early*, before the client asks. The node keeps the granted jobs
from the client until it asks, and `ack_timeout` starts then. After 50 ms, or when the ring ends, the node
returns them uncounted.

Each message that names a worker includes its pid and back-off, and `Hello` has the age of each hold. Two
messages concern failed deliveries:

* `Fail` replaces the `Settle` that abandons jobs, if any of them has failed before. In a merge, it counts
  like `Postpone`.
* `Begin` stores 2**31 plus the number of the current delivery in a durable job. A node sends it for a
  worker's first grant, and for any delivery that lasts a second. The end of the hold replaces that number. If
  a job is granted with it, the worker's node counts a failed delivery, and sends `Fail` unless it was the
  first.

Delays
------

A delayed job is stored at priority 3, which shares the size of priority 2. Its stored sender id has bit 63
set, the delay in bits 24 to 62, and the failed deliveries below. That delay starts again when no member has
the job's time in memory or in its journal. A job without one, which only an old journal can have, waits for
an hour. `Requeue` moves dead letters back in one journal commit.

In a merge, the partition with the highest `MovesEntry` comes first. That entry has the ring of the last
`Postpone`, `Wake` or `Requeue`, and their number in that ring. This partition decides where a job is and how
long it still waits, and all nodes count that time from the merge. The times of durable jobs follow the merge
instead (../delay_transfer.py).

A delivery fails when the worker exits, drops the job or exceeds a time limit, or if its daemon or node
fails. After the first such failure, the job keeps its place. From its second failed delivery on, a job waits
for the worker's `backoff`, and then behind the other jobs. After a failure of all nodes, the `backoff` is
that of the worker that would get the job next. <!-- promise: jobs-failed-move -->

In a durable queue, each node starts to write an `ack` within 10 ms if its disk is free. A daemon that stops
cleanly writes each `ack` at once, and waits up to a second until its disk has them all.
<!-- promise: jobs-ack-written -->
"""
