# Limits and guarantees of the message service, applied to this node's clients. Use the same values on all
# nodes.
[msg]
# When a sent message is acknowledged: agreed, once its position in the total order is fixed; safe, once all
# nodes have it.
guarantee = choice('agreed', 'safe', default='agreed', change=reload)
# When a message that is read is removed from its queue: later, just after the reader has received it; first,
# just before. If the reader's node dies in between, the message is delivered again with later, and lost with
# first.
removal = choice('later', 'first', default='later', change=reload)
# Names of the queues that survive a power failure of all nodes, separated by spaces or commas. `*` and `?`
# are wildcards. Requires quorum.provider.
durable = text(default='', change=reload)
# Behaviour of a partition without quorum: go keeps serving clients; wait makes their calls wait for quorum.
partition = choice('go', 'wait', default='go', change=reload)
# Maximum number of queues in the cluster.
queues = u32(min=1, max=65536, default=4096, change=reload)
# Maximum number of queue groups in the cluster.
groups = u32(min=1, max=65536, default=1024, change=reload)
# Maximum number of queues in a group.
queues_per_group = u32(min=1, max=1024, default=256, change=reload)
# Maximum size of a message or reply.
message_bytes = u32(min=1, max=1000000, default=1000000, unit=bytes, change=reload)
# Maximum capacity of one priority area of a queue.
area_bytes = u64(default=64000000, unit=bytes, change=reload)
# Maximum capacity of a queue, over all priorities.
queue_bytes = u64(default=128000000, unit=bytes, change=reload)
# Maximum size of all queued messages in the cluster. At the limit, sending fails.
bytes = u64(default=256000000, unit=bytes, change=reload)
# Maximum number of messages of one priority in a queue. At the limit that priority is full, whatever their
# size.
messages = u32(min=1, default=65536, change=reload)
# Maximum number of queues that one connection may have open.
opens = u32(min=1, default=4096, change=reload)
