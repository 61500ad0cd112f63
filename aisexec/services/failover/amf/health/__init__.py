"""The health model: pure functions from what this node knows to the records in aisexec_ipc.status.health.

view                    what this node knows: the table, and the ledger's answers
service, targets        the state of a service, and the nodes that could take it over
nodes                   the state of a node
problems                what the cluster waits for, apart from any one service or node
stall                   the notice that the ring delivers no messages
observer                builds a view from the running services; the entry point for the rest of the daemon

The commands, the status page, the metrics and the alerts all use this model. It has no rules of its own for
placement, quorum or fencing, but asks the table, votequorum and the ledger, as `what-if` does.
"""
