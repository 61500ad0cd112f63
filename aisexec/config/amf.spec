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
# other. The node named by kv.leader_key fences first. If that key names no node, the node that runs more
# services fences first.
fence_delay = duration(default=5000, unit=ms, change=reload)
# When the cluster starts or regains quorum, how long an absent node may take to boot before it is fenced. The
# time counts from the node's shutdown or, if no member has seen the node, from the start of the
# longest-running member. Services wait meanwhile. With 0, the node gets only one lease.
boot_time = duration(default=300000, unit=ms, change=reload)
# How long one run of a fence agent or fence command may take.
fence_timeout = duration(default=60000, min=1000, unit=ms, change=reload)
# The fence devices to try, as levels that are separated by commas. For example, 'board, pdu_a + pdu_b' tries
# the device board first. If board fails, both pdu_a and pdu_b must succeed. To include the agent from
# amf.fence, use the name default. A level is skipped for a node that none of its devices can fence. If only
# some of them can, the configuration is invalid.
fence_levels = text(default='', change=reload)
# With yes, a node that fails to stop a service is fenced, or its own watchdog resets it. The service can then
# fail over. With no, the failover waits until the stop succeeds.
fence_failed_stop = choice('yes', 'no', default='yes', change=reload)
# With yes, a node's watchdog resets the node if a service cannot be stopped, or if a service still runs after
# the node's lease has expired. Before the other nodes take over, they wait for the lease to expire, and then
# for twice resources.watchdog_timeout. Self-fencing needs resources.watchdog_device, and either three nodes
# or a quorum device.
self_fence = choice('no', 'yes', default='no', change=start)
# With yes, a node of a two_node cluster takes over services when the other node stops responding, without
# fencing that node. If only the network has failed, both nodes run the services (split brain).
two_node_takeover = choice('no', 'yes', default='no', change=reload)
# A fence device. The section may be repeated.
[[fence_device]]
[[[__many__]]]
# Name by which fence_levels refers to this fence device.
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
# With yes, each node runs the agent with action=on before it starts services. This gives the node access to
# the shared storage (unfencing). The default is yes if the agent's metadata asks for it, as that of
# fence_scsi, fence_mpath and fence_brocade does.
unfence = choice('yes', 'no', default=None, change=reload)
