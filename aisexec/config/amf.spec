# Failover of the services defined in amf.conf.
[amf]
# With 'disabled', amf.conf is not read and no service is started.
mode = choice('enabled', 'disabled', default='enabled', change=reload)
# Fence agent or other command that fences a lost node. A command that is not a fence agent gets the node's
# name as its last argument.
fence = text(default='', change=reload)
# With yes, a lost node's services and locks are taken over only after fencing has succeeded. With no, they
# are also taken over when the node's lease expires. The key applies only if fencing is configured.
fence_required = choice('yes', 'no', default='yes', change=reload)
# In a two_node cluster, the time for which one node delays fencing, so that the nodes do not fence each
# other. The node named by kv.leader_key fences first. Otherwise the node with more services does.
fence_delay = duration(default=5000, unit=ms, change=reload)
# How long one run of a fence agent or fence command may take.
fence_timeout = duration(default=60000, min=1000, unit=ms, change=reload)
# The fence devices to try, such as: board, pdu_a + pdu_b. Commas separate levels, which are tried in turn.
# All devices that are joined by + must succeed. The device in amf.fence has the name default.
fence_levels = text(default='', change=reload)
# With yes, a node that fails to stop a service is fenced or reset by its watchdog, so that the service can
# fail over. With no, the failover waits until the stop succeeds.
fence_failed_stop = choice('yes', 'no', default='yes', change=reload)
# With yes, a node's watchdog resets the node if its services cannot be stopped or still run after its lease.
# The other nodes take over after the lease plus twice resources.watchdog_timeout. This needs
# resources.watchdog_device, and either three nodes or a quorum device.
self_fence = choice('no', 'yes', default='no', change=start)
# With yes, a node of a two_node cluster takes over services without fencing its silent peer. If only the
# network has failed, both nodes run the services (split brain).
two_node_takeover = choice('no', 'yes', default='no', change=reload)
# A fence device. The section may be repeated.
[[fence_device]]
[[[__many__]]]
# Name of the device in fence_levels.
name = text(change=reload)
# Fence agent with the options that apply to all nodes. Any other command also works, and gets the node's name
# as its last argument.
agent = text(change=reload)
# A node that the device can fence, followed by the agent's options for that node. By default, the device can
# fence all nodes.
node = texts(default=None, change=reload)
# How long one run of the agent may take. Default: amf.fence_timeout.
timeout = duration(default=None, min=1000, unit=ms, change=reload)
# With yes, fencing is confirmed by the agent's status action. With no, the agent's exit status is trusted.
# The default is yes, except for agents without a usable status, such as fence_kdump and fence_sbd.
status = choice('yes', 'no', default=None, change=reload)
# With yes, each node unfences itself before it starts services, by running the agent with action=on. The
# default is yes for fence_scsi and fence_mpath.
unfence = choice('yes', 'no', default=None, change=reload)
