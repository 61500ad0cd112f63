# Limits and timeouts of the lock service. Each node applies them to its own clients, so use the same values
# on all nodes.
[lck]
# No further lock resource can be created once this many in the cluster have a lock or a waiting request.
# Resources that are only open have a higher limit.
resources = u32(min=1, max=1048576, default=16384, change=reload)
# Maximum number of held and requested locks in the cluster.
locks = u32(min=1, max=1048576, default=65536, change=reload)
# Maximum number of lock resources that one connection may have open.
opens = u32(min=1, default=1024, change=reload)
# Once a lock request has waited this long, no newer request may overtake it. This applies to both shared and
# exclusive requests.
fair_ms = u32(min=1, default=1000, unit=ms, change=reload)
# When a lock request causes a deadlock, the holders get this long to release a lock. If the deadlock remains,
# the request fails. Holders get this time only if they asked to be notified of waiting requests.
deadlock_ms = u32(min=1, default=500, unit=ms, change=reload)
# With yes, a node of a two_node cluster grants locks when the other node stops responding, without fencing
# that node. If only the network has failed, both nodes can grant the same lock (split brain).
two_node_takeover = choice('no', 'yes', default='no', change=reload)
