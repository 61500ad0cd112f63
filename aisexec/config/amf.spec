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
# With two_node: how long the node that runs fewer services waits before fencing its peer, so that the two do
# not fence each other.
fence_delay = u32(default=5000, unit=ms, change=reload)
# With two_node: take over services from a peer that does not respond. If only the network has failed, both
# nodes run them (split brain).
two_node_takeover = choice('no', 'yes', default='no', change=reload)
