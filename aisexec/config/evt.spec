# Limits of the event service, applied to this node's clients. A reload affects only clients that connect
# later.
[evt]
# Maximum number of channels in the cluster.
channels = u32(min=1, max=65536, default=4096, change=reload)
# Maximum number of channels that one connection may have open.
opens = u32(min=1, default=1024, change=reload)
# Maximum number of retained events in the cluster.
retained_events = u32(max=262144, default=16384, change=reload)
# Maximum size of all retained events together.
retained_bytes = u32(max=1073741824, default=67108864, unit=bytes, change=reload)
# Number of events that one client may always have queued. It may queue more while `clients_bytes` has room,
# unless it has fetched none for a minute. Otherwise its lowest-priority events are dropped.
queue_events = u32(min=1, default=16384, change=reload)
# Size of the events that one client may always have queued. It applies in the same way as `queue_events`.
queue_bytes = u32(min=1, default=16777216, unit=bytes, change=reload)
# Maximum memory for all subscribers on this node. Beyond it, events are dropped and new subscriptions fail.
# Up to three quarters of it, queues may grow beyond `queue_events` and `queue_bytes` to buffer a burst.
clients_bytes = u32(default=268435456, unit=bytes, change=reload)
