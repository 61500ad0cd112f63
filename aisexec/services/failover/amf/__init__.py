"""The Availability Management Framework (AMF): failover of the services in amf.conf.

docs/internals/amf.md describes the design. Each layer imports only layers that are listed before it:

    names, limits                        entity names and limits
    messages                             one type for each message between nodes
    table/                               the replicated table and the placement of services
    codec                                the wire format of messages and table snapshots
    drivers/                             how each kind of component is started, checked and stopped
    runner/                              brings this node's units to the state that the table assigns
    cluster/                             state exchange, hello, takeover, fencing, leases, maintenance, reload
    api/                                 library calls of SA Forum components and OCF agents
    health/                              the health model: the state of each service and node, with its reason
    admin/                               administrative commands, status and log output
    engine                               connects the layers to the executive
"""
