# Restricted permissions. Each key lists users and groups, separated by spaces or commas. Write a group as
# @NAME.
[rights]
# Users who may view nodes, votes, settings, services and lock holders. This is enough for aisctl status,
# aisexec-top and the exporter.
look = text(default='', change=reload)
# Users who may take locks, as aisctl lock run does. They cannot release a lock by force.
lock = text(default='', change=reload)
# Users who may run administrative commands, such as aisctl service move, aisctl lock release and aisctl node
# confirm-off. These users also have the permission look.
order = text(default='', change=reload)
# Users who may read and write the key-value store, directly or through the etcd gateway on loopback. Also
# list the user that runs aisexec-gateway.
store = text(default='', change=reload)
# Users who may run applications, with locks, leader election, queues, settings, checkpoints, events and the
# key-value store. They cannot control the cluster or join process groups.
data = text(default='', change=reload)
