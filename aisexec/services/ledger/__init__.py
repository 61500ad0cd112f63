"""The ledger decides which partition may act, and when it may take over from an absent node.

Locks, AMF and durable state have no rules of their own for this. docs/internals/ledger.md explains the rules,
and model/ledger.pml checks them.

    voters      the votes of a configuration, and when a set of voters covers
    messages    what nodes tell each other, and what they store
    codec       the encodings of the messages and of the ledger file
    term        `begin_term`: what a new quorate partition knows
    memory      what one node remembers of its last term
    leases      this node's own lease, and the ledger file
    fencing     powering off absent nodes
    fence_agents  the options of the fence agents that Pacemaker uses
    engine      the service, and the questions that other services ask
"""
