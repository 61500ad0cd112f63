# Limits and guarantees of the message service, applied to this node's clients. Use the same values on all
# nodes.
[msg]
# When a sent message is acknowledged. With agreed, that happens once the order of the message is fixed. With
# safe, it happens once all nodes have the message.
guarantee = choice('agreed', 'safe', default='agreed', change=reload)
# When a message leaves its queue. With later, it is removed after the reader has received it, so a node
# failure can deliver it twice. With first, it is removed beforehand, so a node failure can lose it.
removal = choice('later', 'first', default='later', change=reload)
# Names of the queues that survive a power failure of all nodes, separated by spaces or commas. `*` and `?`
# are wildcards. Requires quorum.provider.
durable = text(default='', change=reload)
# What queues do without quorum. With go, they keep serving clients. With wait, calls wait until quorum
# returns.
partition = choice('go', 'wait', default='go', change=reload)
# Maximum number of queues in the cluster.
queues = u32(min=1, max=65536, default=4096, change=reload)
# Maximum number of queue groups in the cluster.
groups = u32(min=1, max=65536, default=1024, change=reload)
# Maximum number of queues in a group.
queues_per_group = u32(min=1, max=1024, default=256, change=reload)
# Maximum size of a message or reply.
message_bytes = u32(min=1, max=1000000, default=1000000, unit=bytes, change=reload)
# Maximum capacity that a queue may have for one priority.
area_bytes = u64(default=64000000, unit=bytes, change=reload)
# Maximum capacity that a queue may have for all priorities together.
queue_bytes = u64(default=128000000, unit=bytes, change=reload)
# Maximum size of all queued messages in the cluster. At the limit, sending fails.
bytes = u64(default=256000000, unit=bytes, change=reload)
# Maximum number of messages of one priority in a queue, whatever their size.
messages = u32(min=1, default=65536, change=reload)
# Maximum number of queues that one connection may have open.
opens = u32(min=1, default=4096, change=reload)
