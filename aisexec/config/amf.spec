# Failover of the services defined in amf.conf.
[amf]
# With 'disabled', amf.conf is not read and no service is started.
mode = choice('enabled', 'disabled', default='enabled', change=reload)
# Command that fences a lost node: a fence agent, or any other command, which gets the node's name as its last
# argument.
fence = text(default='', change=reload)
# With yes and a fence command, a lost node's services and locks are taken over only after fencing has succeeded. With
# no, they are also taken over when the node's lease expires.
fence_required = choice('yes', 'no', default='yes', change=reload)
# With two_node: how long the loser of a fence race waits before fencing its peer, so that the two do not
# fence each other. The winner is the node that holds kv.leader_key, or else the one that runs more services.
fence_delay = duration(default=5000, unit=ms, change=reload)
# How long one run of a fence agent or fence command may take.
fence_timeout = duration(default=60000, min=1000, unit=ms, change=reload)
# The fence devices of each node, as levels that are separated by commas and tried in turn. All devices of a level,
# joined by +, must succeed. The device of amf.fence is called default.
fence_levels = text(default='', change=reload)
# With yes, a member that fails to stop a service is fenced, or reset by its watchdog, so that the service can fail
# over. With no, the service waits until the stop succeeds.
fence_failed_stop = choice('yes', 'no', default='yes', change=reload)
# With yes, resources.watchdog_device resets a node whose services outlast its lease or cannot be stopped, and the
# other nodes take over after the lease and twice resources.watchdog_timeout. Needs three nodes or a quorum device.
self_fence = choice('no', 'yes', default='no', change=start)
# With two_node: take over services from a peer that does not respond. If only the network has failed, both
# nodes run them (split brain).
two_node_takeover = choice('no', 'yes', default='no', change=reload)
# A fence device. The section may be repeated.
[[fence_device]]
[[[__many__]]]
# Name of the device in fence_levels.
name = text(change=reload)
# Fence agent with the options for all nodes, or any other command, which gets the node's name as its last argument.
agent = text(change=reload)
# A node that the device can fence, followed by the agent's options for it. Default: all nodes.
node = texts(default=None, change=reload)
# How long one run of the agent may take. Default: amf.fence_timeout.
timeout = duration(default=None, min=1000, unit=ms, change=reload)
# Whether the agent's action status tells that a node is fenced. Default: yes, except for fence_kdump, fence_sbd and
# other agents that are known not to.
status = choice('yes', 'no', default=None, change=reload)
# Whether each node runs the agent's action on for itself before it starts services. Default: yes for fence_scsi and
# fence_mpath.
unfence = choice('yes', 'no', default=None, change=reload)
