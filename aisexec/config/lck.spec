# Limits and timeouts of the lock service, applied to this node's clients. Use the same values on all nodes.
[lck]
# Maximum number of lock resources open in the cluster.
resources = u32(min=1, max=1048576, default=16384, change=reload)
# Maximum number of held and requested locks in the cluster.
locks = u32(min=1, max=1048576, default=65536, change=reload)
# Maximum number of lock resources that one connection may have open.
opens = u32(min=1, default=1024, change=reload)
# Waiting time after which a request takes precedence over all newer requests, whatever their mode.
fair_ms = u32(min=1, default=1000, unit=ms, change=reload)
# Time that deadlocked holders with waiter notifications get to release their locks before a request is
# refused.
deadlock_ms = u32(min=1, default=500, unit=ms, change=reload)
# With two_node: grant locks when the peer does not respond. If only the network has failed, both nodes grant
# them (split brain).
two_node_takeover = choice('no', 'yes', default='no', change=reload)
