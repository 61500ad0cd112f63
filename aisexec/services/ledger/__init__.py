"""The ledger decides which partition may act, and when it may take over from an absent node.

Locks, AMF and durable state have no rules of their own for this. docs/internals/ledger.md defines the terms
and the eight rules, and tests/model/ledger.pml checks them.

The core has no state and sends nothing:

    charter       the agreed voters, lease and fence policy, and the strictest answers of a set of them
    facts         everything that one node knows, and the messages that carry it
    terms         which ring has a term, and what that term waits for (TERM, CONTINUE, EMPTY)
    decision      what this node may do now (LEASE, RELEASE, START)
    changes       which charter the coordinator adds or commits (CHANGE)

The rest collects the facts and carries out the decisions:

    engine        the service: it applies messages, and decides again after each input
    settings      the charter that this node's configuration calls for
    codec         the encodings of the messages and of the ledger file
    storage       writing that file
    fences        which nodes to fence, and when
    explanations  the decision in words, and forecasts
    release_140   the messages that a member of release 1.4.0 needs
"""
