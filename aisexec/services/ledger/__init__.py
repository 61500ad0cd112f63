"""The ledger decides which partition may act, and when it may take over from an absent node.

Locks, AMF and durable state have no rules of their own for this. docs/internals/ledger.md defines the terms
and the eight rules, and tests/model/ledger.pml checks them.

The comments use these terms:

    term        a period in which one ring may act; it is fresh if it continues no earlier term
    early       a term is early while the services synchronise; it only renews leases until it is opened
    charter     the agreed cluster configuration; a node keeps several while the configuration changes
    wish        the charter that one node proposes
    use         a kind of resource: locks, services or durable state
    proof       a power fence, an operator's `confirm-off`, or the node's own leave message
    released    an absent node is released once it is known to hold nothing, by proof or by a timeout
    proof-only  a charter under which two partitions can have quorum, so that a timeout is not enough
    clear       a term is clear when all absent nodes are released
    settled     a term is settled if it has been clear, or continues a settled term
    witness     a member that still remembers a term, because it has not crashed since
    doubted     a set of charters is doubted if a charter may have been lost with a disk; every takeover
                then needs proof
    intact      a node is intact unless it may have lost a charter with its disk
    wait        what a term knows about an absent node: its deadline, and which of its uses are released

The core has no state and sends nothing:

    charter       the agreed voters, lease and fence policy, and sets of charters
    stages        how far a ring has come, and the only code that changes that
    facts         everything that one node knows, and the messages that carry it
    terms         which ring has a term, and what that term waits for (TERM, CONTINUE, EMPTY)
    decision      what this node may do now (LEASE, RELEASE, START)
    changes       which charter the coordinator adds or commits (CHANGE)

The other modules collect the facts and carry out the decisions:

    engine        the service: it applies messages, and decides again after each input
    settings      the charter that this node's configuration calls for
    codec         the encodings of the messages and of the ledger file
    storage       writing that file
    fences        which nodes to fence, and when
    absent_nodes  this daemon's record of each absent node: its deadlines, and whether it is off
    fence_race    which of two nodes fences first
    failed_stops  what becomes of a member that cannot stop a service
    device_tests  which member tests a fence device, and what a failed test means
    explanations  the decision in words, and forecasts
"""
