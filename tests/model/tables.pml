/*
 * A model of how the ledger's terms and a service's table fit together. It adds what tests/model/ledger.pml leaves
 * out: a merge keeps the table of one side, members report what they hold after the term has begun, and a
 * quorum device serves more than two nodes. In return it has no disks, and leases do not change.
 *
 * There are three nodes with unequal leases and one resource. The device's vote gives any partition quorum,
 * as with the algorithm lms, so there is at most one term at a time. The epochs of the tables prove nothing,
 * because a power cut can take back ring ids. A merge may keep any table unless the ledger names one.
 *
 * Options:  -DRINGS=n (the number of terms after the first)
 *           -DLONG=n (the set of nodes that have the long lease)
 *           -DLOWERED (no device: any partition may have quorum, as with a tie breaker)
 *           -DSHARING (the resource can also be held in shared mode)
 *           -DWITHOUT=RULE (remove that rule)
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(n) (WITHOUT != n)

#define TABLE    1  /* A merge keeps the table that is known to be current, or else the term is blind. */
#define REPORT   2  /* A member is a suspect until it has reported what it holds. */
#define FORGET   3  /* A node whose table a merge may have replaced is no witness, even if no term began. */
#define SHARED   4  /* Members that only share the resource do not own it, because others may share it, too. */

#if WITHOUT == SHARED
#define SHARING
#endif

#ifdef LOWERED
#define DEVICE 0
#else
#define DEVICE 1
#endif

#define N 3
#define NODES 7
#define IS_SHARED 8       /* in `owner`: the holders share the resource */
#define BIT(i)      (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COUNT(set)  (HAS(set, 0) + HAS(set, 1) + HAS(set, 2))
#define FIRST(set)  (HAS(set, 0) -> 0 : (HAS(set, 1) -> 1 : 2))
#define LEASE(i)    (1 + HAS(LONG, i))

#define EACH(i, set) for (i : 0 .. N - 1) { if :: !HAS(set, i) :: else ->
#define END          fi }; skip

/* The world. */
byte ring = NODES;        /* the members of the current term */
byte elapsed;             /* the ticks since it began */
byte pending;             /* its members that have yet to report */
byte voted = NODES;       /* the nodes for which the device has voted without a break since their last term */
byte holds;               /* the nodes that use the resource exclusively */
byte shares;              /* the nodes that use it in shared mode */
byte age[N];              /* the ticks since a node was last in a term */
byte rings;

/* What each node has in memory. */
byte witnesses[N];        /* the nodes whose last term is this node's last term; 0 after a restart */
byte released[N];
byte suspects[N];         /* absent suspects, and members that have not reported */
byte doubted[N];          /* those of them that may have acted on what the members hold */
byte owner[N];            /* the holders according to the table */
byte complete = NODES;    /* the nodes whose last term could claim everything */

hidden byte a, b, first, own, current, table, informed, covered;
hidden byte next_released, next_suspects, next_doubted;

#define UNRELEASED(i) (NODES & ~ring & ~released[i])
#define COVER(set)    (DEVICE -> ((set) & ~voted) == 0 : (set) == NODES)

inline note_claim() {
    if :: (suspects[FIRST(ring)] & UNRELEASED(FIRST(ring))) == 0 -> complete = complete | ring :: else fi
}

inline begin_term(set, chosen) {
    rings++; first = FIRST(set); own = witnesses[first] & set; voted = voted & set;

    /* The services' tables are merged before the term begins. */
    current = N;
    EACH(a, set)
        b = witnesses[a] & set;
        if :: RULE(TABLE) && HAS(complete, a) && COVER(b) -> current = a :: else fi
    END;
    table = owner[(current < N -> current : chosen)];
    b = own && (own == set || HAS(own, current) || !RULE(TABLE));
    covered = b && COVER(own);
    informed = covered || (!DEVICE && b && age[first] < LEASE(first));  /* rule TURNS of ledger.pml */

    if
    :: informed ->
        next_released = released[first];
        next_suspects = suspects[first] & ~next_released; next_doubted = doubted[first] & ~next_released;
        if :: !covered -> next_suspects = next_suspects | NODES & ~own :: else fi;
        /* A member of another term may have brought the table. */
        EACH(a, set & ~own) if :: witnesses[a] -> next_suspects = next_suspects | NODES & ~set :: else fi END
    :: else -> next_released = 0; next_suspects = NODES; next_doubted = NODES
    fi;
    b = (RULE(REPORT) -> NODES : NODES & ~set);
    complete = (covered && HAS(complete, first) -> complete | set : complete & ~set);
    EACH(a, NODES & ~set) witnesses[a] = witnesses[a] & ~set END;
    EACH(a, set)
        witnesses[a] = set; owner[a] = table; age[a] = 0;
        released[a] = next_released & ~set; suspects[a] = next_suspects & b; doubted[a] = next_doubted & b
    END;
    ring = set; pending = set; voted = set; elapsed = 0;
    note_claim()
}

/* A ring forms without quorum. It has no term, but the services merge their tables. */
inline meet(set, chosen) {
    rings++; table = owner[chosen]; b = witnesses[FIRST(set)]; voted = voted & ~set;
    if :: ring & set -> ring = 0; pending = 0; elapsed = 0 :: else fi;
    EACH(a, set) owner[a] = table END;
    if
    :: RULE(FORGET) && (b & set) != set ->
        EACH(a, NODES) witnesses[a] = (HAS(set, a) -> 0 : witnesses[a] & ~set) END;
        complete = complete & ~set
    :: else
    fi
}

/* Node i tells the members whether it uses the resource. Its entry stays until it gives the resource back. */
inline on_reported(i) {
    pending = pending & ~BIT(i);
    EACH(a, ring)
        if
        :: HAS(holds, i) -> owner[a] = owner[a] & ~IS_SHARED | BIT(i)
        :: HAS(shares, i) && !HAS(owner[a], i) ->
            owner[a] = owner[a] | BIT(i) | (owner[a] & UNRELEASED(a) | holds & ring -> 0 : IS_SHARED)
        :: else
        fi;
        suspects[a] = suspects[a] & ~BIT(i); doubted[a] = doubted[a] & ~BIT(i)
    END
}

inline tick() {
    EACH(a, NODES & ~ring)
        if :: age[a] < LEASE(a) -> age[a]++ :: else fi;
        if :: age[a] == LEASE(a) -> holds = holds & ~BIT(a); shares = shares & ~BIT(a) :: else fi
    END;
    if
    :: ring ->
        elapsed = (elapsed < 2 -> elapsed + 1 : 2);
        EACH(b, NODES & ~ring)
            EACH(a, ring) if :: elapsed >= LEASE(b) -> released[a] = released[a] | BIT(b) :: else fi END
        END;
        note_claim()
    :: else
    fi
}

inline end_term() {
    ring = 0; pending = 0; elapsed = 0
}

/* The guard keeps the resource until the lease ends. */
inline restart_daemon(i) {
    if :: HAS(ring, i) -> end_term() :: else fi;
    EACH(a, NODES) witnesses[a] = witnesses[a] & ~BIT(i) END;
    witnesses[i] = 0; released[i] = 0; suspects[i] = 0; doubted[i] = 0; owner[i] = 0;
    complete = complete & ~BIT(i); voted = voted & ~BIT(i)
}

inline grant(i) {
    EACH(a, ring) owner[a] = BIT(i) END;
    holds = holds | BIT(i); shares = shares & ~BIT(i);
    assert(COUNT(holds) == 1 && !shares)  /* Invariant: one holder. */
}

inline share(i) {
    EACH(a, ring) owner[a] = (owner[a] & IS_SHARED -> owner[a] : IS_SHARED) | BIT(i) END;
    shares = shares | BIT(i);
    assert(!holds)
}

inline give_back(i) {
    holds = holds & ~BIT(i); shares = shares & ~BIT(i);
    EACH(a, ring) owner[a] = (owner[a] & NODES & ~BIT(i) -> owner[a] & ~BIT(i) : 0) END
}

#define MAY_ACT(i)     (HAS(ring, i) && !pending && !((holds | shares & ~BIT(i)) & ring) && !(owner[i] & UNRELEASED(i)))
#define MAY_GRANT(i)   (!(suspects[i] & UNRELEASED(i)))
#define MAY_PASS_ON(i) ((owner[i] & ring) && !(doubted[i] & UNRELEASED(i)))
#define MAY_OWN(i)     (MAY_PASS_ON(i) && !(RULE(SHARED) && (owner[i] & IS_SHARED)))

#ifdef SHARING
#define SHARE(i) \
    :: d_step { HAS(ring, i) && !pending && !(holds & ring) && (MAY_GRANT(i) || MAY_PASS_ON(i)) && \
                ((owner[i] & IS_SHARED) || !(owner[i] & UNRELEASED(i))) -> share(i) }
#else
#define SHARE(i)
#endif

/* The empty table of a restarted node loses against any other. */
#define HAS_TABLE(set, i) (witnesses[i] || !((HAS(set, 0) && witnesses[0]) || (HAS(set, 1) && witnesses[1]) || \
                                             (HAS(set, 2) && witnesses[2])))
#define MAY_WIN(set, i)   (rings < RINGS && HAS(set, i) && (HAS_TABLE(set, i) || owner[i]))
#define MERGE(set, i) \
    :: d_step { MAY_WIN(set, i) -> begin_term(set, i); skip } \
    :: d_step { COUNT(set) == 2 && MAY_WIN(set, i) -> meet(set, i); skip }
#define RING(set)     MERGE(set, 0) MERGE(set, 1) MERGE(set, 2)

#define NODE(i) \
    :: d_step { HAS(pending, i) -> on_reported(i) } \
    :: d_step { MAY_ACT(i) && (MAY_GRANT(i) || MAY_OWN(i)) -> grant(i) } \
    SHARE(i) \
    :: d_step { HAS(ring & ~pending & owner[i], i) -> give_back(i); skip } \
    :: d_step { rings < RINGS && witnesses[i] -> restart_daemon(i) }

active proctype cluster() {
    d_step { EACH(a, NODES) witnesses[a] = NODES END }
    do
    :: d_step { tick(); skip }
    :: d_step { rings < RINGS -> end_term() }
    :: d_step { rings < RINGS -> end_term(); voted = 0 }
    RING(1) RING(2) RING(3) RING(4) RING(5) RING(6) RING(7)
    NODE(0) NODE(1) NODE(2)
    od
}
