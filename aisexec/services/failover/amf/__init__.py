"""The Availability Management Framework (AMF): failover of the services in amf.conf.

docs/internals/amf.md describes the design. The comments use these terms:

    component    one thing that can be started: a process, systemd unit, OCF resource, virtual IP or mount
    unit         the components of one service on one node
    group        the units that can take over from each other
    instance     the work that a group does; a service usually has one group and one instance
    assignment   the role (active, standby, quiesced) that a unit has been told to take for an instance
    table        the replicated state of all services, which is the same on all participating members
    coordinator  the participating member with the lowest id; it turns quorum and timeouts into messages
    digest       a hash of amf.conf; a member "participates" if it has the agreed one, else is "mismatched"
    guard        a separate process that runs the components, and stops them when the lease expires
    lease        the time for which a node is allowed to run services after its last token rotation in a term
    host         the object through which the local units reach the guard, the table and timers (`Host`)
    mode         what the local units do: follow their assignments (RUN), keep what runs (HOLD), or STOP
    step         amf.conf's word for a component
    task         one thing that a unit's runner does, such as starting a step; it runs one task at a time
    claim        what a partition is allowed to run (`Claim`), or a node's request to keep its running units
    stray        a step that runs outside cluster control; a "boot stray" ran before the guard started
    leftover     a step that may still run under a definition that amf.conf no longer has
    orphan       a leftover that no unit of amf.conf owns
    inherited    said of a leftover that the guard has kept for an earlier daemon
    copy         a service on one node, if it may run on several
    fitness      how well a node can host a service, judged by node checks, links and installed systemd units
    record       for a replicated service, the stored list of the replicas that have current data
    stamp        the time of the last change to one administrative setting; the later stamp wins a merge

For "term", "proof", "charter" and "released", see the list in aisexec/services/ledger/__init__.py.

Each layer imports only layers that are listed before it:

    names, limits                        entity names and limits
    messages                             one type for each message between nodes
    table/                               the replicated table and the placement of services
    header, named_fields                 the two encodings of messages
    codec                                the wire format of messages and table snapshots
    reports                              sends this node's reports, also after a reload or a new ring
    drivers/                             how each kind of component is started, checked and stopped
    replica/                             the local replica's role, its driver, and the state that it keeps
    runner/                              brings this node's units to the state that the table assigns
    cluster/                             state exchange, hello, takeover, fencing, leases, maintenance, reload
    api/                                 library calls of SA Forum components and OCF agents
    health/                              the health model: the state of each service and node, with its reason
    admin/                               administrative commands, status and log output
    routing                              passes each delivered message to the parts that react to it
    engine                               connects the layers to the executive
"""
