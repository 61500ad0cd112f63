# Restricted permissions. Each key lists users, and groups as @NAME, separated by spaces or commas.
[rights]
# May view the cluster: nodes, votes, settings, services and lock holders.
look = text(default='', change=reload)
# May use locks.
lock = text(default='', change=reload)
# May run administrative commands on services, such as move, lock and restart, and may view the cluster.
order = text(default='', change=reload)
# May use the key-value store, directly or through the gateway on loopback. Name the gateway's own user, too.
store = text(default='', change=reload)
