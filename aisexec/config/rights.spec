# Restricted permissions. Each key lists users, and groups as @NAME, separated by spaces or commas.
[rights]
# Users who may view nodes, votes, settings, services and lock holders. This is enough for aisctl status,
# aisexec-top and the exporter.
look = text(default='', change=reload)
# Users who may take locks, as aisctl lock run does.
lock = text(default='', change=reload)
# Users who may run administrative commands, such as aisctl service move and aisctl node confirm-off. This
# permission includes look.
order = text(default='', change=reload)
# Users who may read and write the key-value store, directly or through the etcd gateway on loopback. List the
# gateway's own user, too.
store = text(default='', change=reload)
