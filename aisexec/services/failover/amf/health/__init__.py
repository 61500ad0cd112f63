"""The health model: pure functions from what this node knows to the records in aisexec_ipc.status.health.

view                    what this node knows: the table, and the ledger's answers
service, targets        the state of a service, and the nodes that could take it over
nodes                   the state of a node
problems                what concerns no single service or node: waits, notices, and a stalled ring
observer                builds a view from the running services; the entry point for the rest of the daemon

The commands, the status page, the metrics and the alerts all use this model. It has no rules of its own for
placement, quorum or fencing, but asks the table, votequorum and the ledger, as `what-if` does.

When a step has been down for one second, its node tells the others, and no status then lists that node as
active. This also holds during a shutdown, a daemon restart or a loss of quorum. A service in a restart loop
is never healthy. <!-- promise: status-is-current -->

A failing check appears after half a second. A hung guard is noticed after 5 s, or after the token timeout if
that is longer, and its node's services are then unknown.

A node is listed as active only if every step of the service is up there.

After two faults, once the cluster has detected the first one, the status names it, and calls nothing
available or healthy that does not work. <!-- promise: degraded-status -->
"""
