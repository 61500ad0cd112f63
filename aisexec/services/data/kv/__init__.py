"""The protocol of the key-value store. engine.py lists the modules, and aisexec_ipc.kv defines the calls.

Calls
-----

A call that may write takes a position of durable state even if it changes nothing, and its commit shows that
no other partition had resumed. A read or a renewal takes none, and is delivered safe instead. Only its own
node evaluates a read. Each message is void outside the ring that it names, so a call that has timed out is
never applied in a later ring. A node keeps a BEGINNING until the sender's next call or the next ring.

A node keeps the order of calls from the moment at which it reads them, but reads its connections in any
order. A client's write therefore carries a deadline (`TIMED_CALL` in aisexec_ipc.kv_codec), and the node
answers TIMEOUT if it handles the request, or its last part, after that time. Other nodes never see the
deadline.

A node joins the small operations that one client has sent in a row (joining.py). Their writes share one
message and one position, and the stamp counts each. A receiver checks the whole message before it applies any
write. The reads among them stay with the sender, and the commit of that position covers them. Below
LEVEL_2_2_0, only puts share a message. The sender checks the level whenever it sends a call, also again, and
splits the call if necessary. If joined calls fail, each gets the error that it would get alone.

The kind of a write's message selects its limits, so only the sender needs to know the client's rights. Above
the limit of keys or bytes, a write fails only if it adds to the excess. The journal and transfers hold
results, to which no limit applies.

A write with a ttl (`PutWithTtl`) is a put, or a transaction of comparisons and one put, followed by a byte 3
and the seconds as an i64. The put names a new lease, whose id begins with a checksum of the key. At one
position, each member grants that lease, writes the key, and revokes the key's new or replaced lease if that
has no keys.

Any write that overwrites or deletes a key also revokes the key's own lease if that has no keys left. It does
so for its first 200 such keys. The coordinator sends RELEASE for the others, and whenever the store resumes
for those that are left (`Replica.unused_leases`). A write that replaces a key's own lease is accepted at the
limit of leases.

The *coordinator*, which has the lowest id of the members with the store, sends EXPIRE for a lease. A later
renewal makes that message void. A byte 1 behind a grant, a renewal or a ttl says that its client runs on the
sender's machine (lease_origins.py). A member forgets all these origins when a node joins or its store is
replaced. It forgets one when it skips a renewal from elsewhere, as in a transitional configuration. Any
member sends EXPIRE for the lease of `kv.leader_key` if the key names the origin, and the ledger has confirmed
that node off.

States
------

1. WAITING, from any configuration change: the store ignores its messages, and stops counting the time of
   leases.
2. COMPARING, when durable state resumes: it waits for every node's HAVE.
3. TRANSFERRING, if a *needed* node differs: the view's member with the highest stamp and the longest history
   sends its head, leases, keys and history in PARTs. That pauses the store, and delays the commit of other
   durable state. If the ring breaks, the receiver keeps its old store.
4. EQUAL: the store serves while there is a view, and is copied to the other nodes in the background.

The *stamp* is the view of the last writing call, and the number of such calls. A node records the view on its
disk only in EQUAL. The needed nodes are the view's members. If there is only one, they include the members of
the view before, so that the store does not serve from one disk after a power cut.

During a copy in the background (catch_up.py), the receiver keeps the delivered calls. Once they reach 16 MiB,
all nodes send only one byte of calls for four bytes of the copy. While any member lacks the store, positions
follow from the messages alone: each WRITE, EXPIRE and RELEASE takes one, and the first message after the
store has resumed takes one more.

HAVE says whether its sender knows the remaining times of the keys with a ttl. That counts only for a member
of the view that has the chosen stamp. If any other node takes part, the lowest of those members sends TIMES
in EQUAL (key_timers.py). If there is none, each key gets its full time.

After a ring change, a node whose stamp has stayed the same answers the calls that it has applied once the new
view is committed, and sends the others again. A node whose store was replaced cannot tell which of its writes
the new store has, and answers them with TIMEOUT. Its watches continue from the new history, or end if that
does not reach back to them. Unlike other events, answers are not held back during synchronisation, which a
quorum device can prolong beyond a call's timeout.

Invariants
----------

* Nodes with the same stamp have the same keys and leases. In EQUAL they also have the same history, so all
  refuse the same calls.
* Clients learn of calls in the order in which these were applied, and only of committed ones.
* Each node counts a lease from the delivery of its last renewal, and gives it its full time whenever the
  store resumes. A key's own lease instead counts only the time in which the store takes writes.
* If no node has the history, the next call adds an empty revision, so that a watch can always begin at the
  revision of a read. After `aisctl state go-on` it adds a billion.

Stored format
-------------

The journal keys start with `kv/`, and records.py defines them. A deletion of over 100 keys is committed as a
tombstone. The head has the format version, which is 2 while there is a tombstone and otherwise 1.
"""
