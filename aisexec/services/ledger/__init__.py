"""The ledger decides which partition may act, and when it may take over from an absent node.

Locks, AMF and durable state have no rules of their own for this. docs/internals/ledger.md explains the rules,
and tests/model/ledger.pml checks them.

    voters      the votes of a configuration, and when a set of voters covers
    agreed_voters  the voters and the quorum that other partitions may be counting on
    messages    what nodes tell each other, and what they store
    codec       the encodings of the messages and of the ledger file
    term        `begin_term`: what a new quorate partition knows
    memory      what one node remembers of its last term
    leases      this node's own lease, and the ledger file
    fencing     fencing other nodes, level by level
    unfencing   this node's own access to storage that a fence device protects
    fence_topology  the fence devices and levels of each node
    fence_tasks   the coroutines that run the devices' actions
    fence_agents  the options of the fence agents that Pacemaker uses
    failed_stops  fencing a member that cannot stop a service
    power_status  asking the devices whether silent members are off
    policy      the warning about fence policies that differ
    tie         which half of an even split may begin a term
    succession  which ring may trust leases if two can have quorum

The class `Ledger` consists of these layers. Each uses only the ones above it.

    state         its fields, and the facts that follow from them
    release       what a partition may do, and when an absent node holds nothing
    explanations  the same in words and forecasts, for operators
    control       notifications, timers and the choice of nodes to fence
    own_record    what this node wants to rely on
    engine        hellos and terms
"""
