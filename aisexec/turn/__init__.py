"""One turn of the event loop, which the daemon and the simulator both drive.

A turn saves system calls and wake-ups:

* With UDP segmentation offload, one call sends a member all frames of a token visit. The packets on the wire
  are unchanged.
* Requests are read when the token arrives, because nothing can be sent without it. Clients wake the daemon
  only if the token is idle or has been away for 5 ms.
* After it has passed the token on, the daemon waits in `recvmsg` for up to 4 ms before it returns to the
  event loop.
* One notification covers many events, and a client fetches up to 64 in a call. A client polls for its reply
  for up to 60 µs, because a wake-up across virtual CPUs costs as much as the call.

A node holds the token briefly when that is cheaper than another rotation. These are the rules and their
longest holds. Those marked † apply only if all nodes run aisexec.

* Streaming (`pacing`): 0.9 ms per rotation, tripled for a sole sender, if clients send over 10,000 messages
  per second.
* Streams of calls (`pacing`): as long as for streaming, while clients follow one `saMsgMessageSendAsync` with
  another. It is tripled only if no other client of the node has called for at least 5 ms. There is no
  hold while any client sends to a queue group, or to another client's queue that is not almost empty.
* Request-reply (`pacing`): 1 ms, or 2 ms on a slow ring. The other nodes receive the message no later than
  they otherwise would.
* Relocking: 1 ms per visit, while a client keeps releasing and requesting a lock that the node grants
  locally.
* Expected message † (`pacing`): 5 ms per rotation, or up to 15 ms on a ring that is as slow. There the node
  waits up to 0.4 rotations for its disk, and 0.3 for a client. A series of writes still takes two rotations
  each with only two nodes, or if the client misses its wait. The wait for the disk then adds up to one fsync
  to each write. If all disks are slower than a rotation, the wait for a busy reader also delays the writers.
  After a commit, the node sends one message early, and waits for a second one within these limits.
* Idle ring † (`totem._visit`): the `hold` timeout, on the node that is likely to send next. corosync instead
  passes an idle token 30 more times, and then every sender must request it from the representative. Setting
  `seqno_unchanged_const` restores that, and turns off the rule for expected messages.
* Starved readers † (`starvation`) and callers † (`callers`): 8 and 3 ms per rotation. /proc/PID/schedstat
  tells a starved client from a slow one.
* Slow readers (`slow_readers`): 8 ms per visit from a backlog of 8 MB. From 56 MB, a sixteenth of the token
  timeout per rotation.

A token that moves only on request cannot replace these rules. A request is a broadcast, and every durable
write needs a message from other nodes. Such a token also moves for the first message, so batches stay small.
On a single node, the token never leaves the process.

A message on a fast path must not overtake earlier ones. If you add a path, record here what preserves the
order, and extend tests/unit/node/test_order.py.

* A single node bypasses the packer only if nothing is staged, queued or undelivered (`Mailbox.alone`). Its
  messages are delivered before a new configuration.
* Once a connection's request is deferred, all its later requests wait in `held`.
* `send_early` sends the whole queue from its start, numbered as in a normal visit.
* `Turn.gather` takes requests and writes answers as a visit does. Its messages join the send queue's end.
* `saMsgMessageGet` overtakes its client's asynchronous sends only if all go to the queue being read, behind
  its next message, and ask for no notification (`msg.requests`).
* Events go directly to a client's ring only if its `event_queue` is empty. A turn writes its events before
  its replies.
* The compiled handlers of checkpoints, events and locks leave a request to Python if the client has a call in
  flight or the outbox is not empty.
* `Packer.take_back` cancels only the last staged message.
* A packet holds either safe or agreed messages. Those after a safe message wait until all nodes have it.
"""
