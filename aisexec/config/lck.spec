# Limits and timeouts of the lock service, applied to this node's clients. Use the same values on all nodes.
[lck]
# Maximum number of lock resources open in the cluster.
resources = u32(min=1, max=1048576, default=16384, change=reload)
# Maximum number of held and requested locks in the cluster.
locks = u32(min=1, max=1048576, default=65536, change=reload)
# Maximum number of lock resources that one connection may have open.
opens = u32(min=1, default=1024, change=reload)
# Time after which a waiting lock request goes before all newer requests, whether shared or exclusive.
fair_ms = u32(min=1, default=1000, unit=ms, change=reload)
# Time that a holder gets to release its lock before a request fails as a deadlock. It applies only to holders
# that asked to be notified of waiters.
deadlock_ms = u32(min=1, default=500, unit=ms, change=reload)
# With yes, a node of a two_node cluster grants locks without fencing its silent peer. If only the network has
# failed, both nodes can grant the same lock (split brain).
two_node_takeover = choice('no', 'yes', default='no', change=reload)
