"""The protocol of the event service. The service needs no quorum.

A channel is identified by its name and a *generation*. Creating a channel under the name of an unlinked one
starts the next generation. Channels that two partitions create under one name and generation are the same
channel. The table records which nodes use a channel, and not which clients.

An unlinked channel is deleted, with its retained events, when its last user releases it or departs. A node
keeps a limited number of tombstones for the last deleted channels, and for the youngest events that were
cleared or have expired.

Merging
-------

1. The newest quorate ring decides whether a channel is linked or deleted. Among equally new reports, unlinked
   wins over linked, and an existing channel wins over a tombstone.
2. One channel keeps the name: the one reported with the newest quorate ring, and then the one with the
   highest generation. Clients can use the others until they close them.
3. An unlink that was delivered while the ring was breaking is answered only after the merge. If the merge has
   overruled it, the node sends it again.
4. Retained events are united (retained.py). If the members' digests differ, the lowest node for each digest
   sends its tombstones and then its events, while the service is already in use. Each event keeps its
   remaining retention time, and subscribers get those that are new to their node.
5. Other events are not repeated. A subscriber gets a lost-event notice if a member from another partition
   reports its channel, or if a node returns that had not left cleanly.

A subscriber's queue buffers a burst, and no publisher waits for it: see excess.py.

Invariants
----------

* Members of a synchronised ring have the same channels. They have the same retained events once the transfer
  has finished.
* A name belongs to at most one linked channel.
* A retained event ends only when a message is delivered or its channel is deleted, never by a local timer
  alone.
* A channel handle gets an event at most once. It gets one publisher's events of one priority in order, except
  that a retained event can arrive late.
"""
