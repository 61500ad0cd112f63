/*
 * A model of voters that change. tests/model/ledger.pml assumes that at most one partition trusts leases, and this
 * model checks that, and that a covered term has missed nothing,
 * while nodes reload, or restart with, different configurations in any order.
 *
 * There are four nodes, and node 3 starts with an empty disk. Each configuration is one of these:
 *   PLAIN     nodes 0 to 2, with one vote each
 *   GROWN     nodes 0 to 3, with one vote each
 *   WEIGHTED  nodes 0 to 2, of which node 0 has three votes
 *   STANDING  as PLAIN with last_man_standing, so that any ring may have quorum
 *   TIE_0     as GROWN, and node 0 is the tie breaker
 *   TIE_3     as GROWN, and node 3 is the tie breaker
 *   DEVICE    as GROWN, and a quorum device gives one vote to one ring at a time
 * Leases, tables and proofs are left out, and the device is no witness. A node knows only the records that
 * are on its disk.
 *
 * Options:  -DRINGS=n (the number of rings after the first)
 *           -DCHANGES=n (the number of reloads and restarts)
 *           -DFIRST=CONFIGURATION (the one with which the cluster starts)
 *           -DSECOND=CONFIGURATION -DTHIRD=CONFIGURATION (the others to which nodes may change)
 *           -DLOSE (node 0 may return once with an empty disk, into a ring of all its nodes)
 *           -DWITHOUT=RULE (remove that rule)
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(n) (WITHOUT != n)

#define VOTERS  1  /* New voters count only once most of the old ones have stored them. */
#define DISPUTE 2  /* If an absent node counts other votes, the ring must succeed its newest term. */
#define WEIGHTS 3  /* If the votes have changed since that term, only all its members succeed it. */
#define PROMISE 4  /* Voters that a node has stored count as old ones, even if they are unconfirmed. */
#define INHERIT 5  /* A node without confirmed voters takes those of the members that it meets as old ones. */
#define DECIDER 6  /* Voters with another tie breaker are other voters. */
#define WITNESS 7  /* While other voters may be in force, witnesses count only if they are all members. */
#define MIXED   8  /* Members with different voters must be able to change each of them. */

#define UNKNOWN  0
#define PLAIN    1
#define GROWN    2
#define WEIGHTED 3
#define STANDING 4
#define DEVICE   5
#define TIE_0    6
#define TIE_3    7

#ifndef THIRD
#define THIRD SECOND
#endif

#define N 4
#define ALL 15
#define BIT(i)      (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COUNT(set)  (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3))
#define MAX(a, b)   ((a) > (b) -> (a) : (b))
#define MIN(a, b)   ((a) < (b) -> (a) : (b))
#define EACH(i, set) for (i : 0 .. N - 1) { if :: !HAS(set, i) :: else ->
#define END          fi }; skip

#define IS_TIE(c)   ((c) >= TIE_0)
#define TIE_BREAKER(c) ((c) == TIE_0 -> BIT(0) : ((c) == TIE_3 -> BIT(3) : 0))
#define IS_SAME(c, d)  ((c) == (d) || !RULE(DECIDER) && IS_TIE(c) && IS_TIE(d))
#define NODES(c)    ((c) == GROWN || (c) >= DEVICE -> ALL : 7)
#define TOTAL(c)    (VOTES(NODES(c), (c) == WEIGHTED) + ((c) == DEVICE))
#define NEEDED(c)   ((c) == STANDING -> 1 : TOTAL(c) / 2 + !IS_TIE(c))
#define VOTES(set, is_weighted) (COUNT(set) + 2 * (HAS(set, 0) && (is_weighted)))
#define OWN_VOTES(c, set)       VOTES((set) & NODES(c), (c) == WEIGHTED)
#define MAY_BE_CHANGED_BY(c, set) \
    (TOTAL(c) - OWN_VOTES(c, set) < NEEDED(c) && 2 * OWN_VOTES(c, set) > OWN_VOTES(c, ALL))

#define VOTERS_OF(i, number) history[N * (number) + (i)]
#define CURRENT(i)   VOTERS_OF(i, version[i])
#define STORED(d, i) disks[N * (d) + (i)]

byte rings, changes;
byte ring[N];          /* each node's ring; 0 once it has broken */
byte in_term, acting;  /* the nodes whose ring has a term, and those whose term trusts leases */
byte version[N];       /* of each node's own record; 0 if the node is in no configuration */
byte history[N * (CHANGES + 2)];
byte disks[N * N];     /* the version of each node's record on each disk */
byte old_voters[N];    /* on disk: the configurations that may be in force, as a set of bits */

byte last_members[N];  /* in memory: the last ring without a rival */
byte last_seq[N];
byte last_weighted;
byte last_term[N];     /* in memory: terms are numbered as they begin */
byte terms, last_acted;
byte with_device;      /* the ring that has quorum by the device's vote */
byte unconfirmed;      /* the nodes that have never had voters confirmed on their present disk */
bit has_lost_disk;

hidden byte a, b, joined[N], nodes, is_weighted, needed, digests, is_disputed, highest, newest, kept;
hidden byte remembering, succeeds, is_rivalled, has_quorum, changed, may_change, old, tie_breaker;
hidden byte device, witnesses, is_unsettled, is_doubted;

#define COVERS_BUT(set, others) (VOTES(nodes & ~(set), is_weighted) + (others) < needed)
#define COVERS(set) COVERS_BUT(set, device)

/* `most_cautious`, `joined_records` and `cautious_voters`. */
inline exchange(set) {
    nodes = 0; is_weighted = 0; needed = N; digests = BIT(UNKNOWN); is_disputed = 0; device = 0;
    tie_breaker = ALL;  /* stays set only if all records have the same one */
    EACH(a, set)
        nodes = nodes | NODES(CURRENT(a)); is_weighted = is_weighted || CURRENT(a) == WEIGHTED;
        digests = digests | BIT(CURRENT(a)); device = device || CURRENT(a) == DEVICE
    END;
    EACH(a, ALL)
        joined[a] = (HAS(set, a) -> version[a] : 0);
        EACH(b, set) joined[a] = MAX(joined[a], STORED(b, a)) END;
        b = VOTERS_OF(a, joined[a]);
        needed = (b -> MIN(needed, NEEDED(b)) : needed);
        tie_breaker = (b -> tie_breaker & TIE_BREAKER(b) : tie_breaker);
        is_disputed = is_disputed || (HAS(nodes, a) && !HAS(digests, b))
    END
}

inline is_successor(set) {
    newest = 0; remembering = 0; succeeds = 1;
    EACH(a, set)
        newest = MAX(newest, last_seq[a]); remembering = remembering | (last_seq[a] -> BIT(a) : 0)
    END;
    EACH(a, set)
        kept = last_members[a] & remembering;
        if
        :: last_seq[a] == newest && nodes & ~(set) &&
           (VOTES(kept, is_weighted) + ((kept & tie_breaker) > 0) <=
            VOTES(last_members[a] & ~kept, is_weighted) ||
            RULE(WEIGHTS) && kept != last_members[a] && HAS(last_members[a], 0) &&
            HAS(last_weighted, a) != is_weighted) -> succeeds = 0
        :: else
        fi
    END
}

inline may_replace_old_voters(i, set) {
    may_change = 1;
    for (old : PLAIN .. TIE_3) {
        may_change = may_change &&
            (!HAS(old_voters[i], old) || IS_SAME(old, CURRENT(i)) || MAY_BE_CHANGED_BY(old, set))
    }; skip
}

/* `_witnesses_cover`. */
inline check_witnesses(set) {
    is_unsettled = 0;
    EACH(a, set) is_unsettled = is_unsettled || digests != (BIT(UNKNOWN) | BIT(CURRENT(a))) END;
    EACH(a, (set) & ~unconfirmed) is_unsettled = is_unsettled || old_voters[a] & ~BIT(CURRENT(a)) END;
    EACH(a, set)
        witnesses = 0;
        EACH(b, set) witnesses = witnesses | (last_term[b] == last_term[a]) << b END;
        is_doubted = is_unsettled ||
            is_disputed && 2 * VOTES(witnesses, is_weighted) <= VOTES(nodes, is_weighted);
        if
        :: last_term[a] && COVERS(witnesses) &&
           (witnesses == (set) -> !is_rivalled : !(RULE(WITNESS) && is_doubted)) ->
            assert(last_term[a] >= last_acted)  /* Invariant: no partition has acted since their term. */
        :: else
        fi
    END
}

inline begin_term(set) {
    exchange(set); is_successor(set);
    is_rivalled = !COVERS_BUT(set, device && VOTES(set, is_weighted) >= needed) && !tie_breaker;
    is_rivalled = (RULE(DISPUTE) && is_disputed || is_rivalled) && !succeeds;
    EACH(a, set) may_replace_old_voters(a, set); is_rivalled = is_rivalled || RULE(VOTERS) && !may_change END;
    EACH(a, (RULE(MIXED) -> (set) : 0))
        EACH(b, set)
            is_rivalled = is_rivalled ||
                !IS_SAME(CURRENT(a), CURRENT(b)) && !MAY_BE_CHANGED_BY(CURRENT(a), set)
        END
    END;
    check_witnesses(set);
    in_term = in_term | (set); terms++;
    EACH(a, set) last_term[a] = terms END;
    if
    :: !is_rivalled ->
        assert(!acting);  /* Invariant: one partition acts. */
        acting = set; last_acted = terms;
        EACH(a, (succeeds -> (set) : 0))
            last_members[a] = set; last_seq[a] = newest + 1;
            last_weighted = last_weighted & ~BIT(a) | is_weighted << a
        END
    :: else
    fi
}

/* Votequorum counts the votes that each member gives itself, and goes by the highest expected votes. */
inline count_votes(set) {
    highest = 0; has_quorum = 0;
    EACH(a, set)
        highest = MAX(highest, TOTAL(CURRENT(a))); has_quorum = has_quorum || CURRENT(a) == STANDING ||
            COUNT(set) == N / 2 && TIE_BREAKER(CURRENT(a)) & (set)
    END;
    with_device = with_device & ~(set);
    EACH(a, set)
        if
        :: CURRENT(a) == DEVICE && COUNT(set) == N / 2 && !with_device -> with_device = set; has_quorum = 1
        :: else
        fi
    END;
    if
    :: has_quorum || 2 * VOTES(set, CURRENT(0) == WEIGHTED) > highest ->
        if :: in_term & (set) :: else -> begin_term(set) fi
    :: else -> in_term = in_term & ~(set); acting = acting & ~(set)
    fi
}

inline break_rings(set) {
    EACH(a, ALL)
        if
        :: ring[a] & (set) ->
            ring[a] = 0; acting = acting & ~BIT(a); in_term = in_term & ~BIT(a);
            with_device = with_device & ~BIT(a)
        :: else
        fi
    END
}

inline form_ring(set) {
    rings++; break_rings(set);
    EACH(a, set) ring[a] = set END;
    EACH(a, (RULE(INHERIT) -> (set) & unconfirmed : 0))
        EACH(b, set)
            old = (!HAS(unconfirmed, b) && old_voters[b] != BIT(CURRENT(b)) -> STANDING : CURRENT(b));
            old_voters[a] = old_voters[a] | BIT(old)
        END
    END;
    count_votes(set)
}

inline store(i) {
    exchange(ring[i]);
    EACH(a, ALL) STORED(i, a) = joined[a] END;
    old_voters[i] = old_voters[i] | (RULE(PROMISE) -> BIT(CURRENT(i)) : 0)
}

/* `_are_voters_shared`. */
inline confirm(i) {
    exchange(ring[i]); changed = 0;
    EACH(a, ring[i])
        changed = changed | (STORED(a, i) == version[i] && CURRENT(a) == CURRENT(i) -> BIT(a) : 0)
    END;
    may_replace_old_voters(i, changed);
    if
    :: HAS(changed, i) && COVERS(changed) && (may_change || !(NODES(CURRENT(i)) & ~changed)) ->
        old_voters[i] = BIT(CURRENT(i)); unconfirmed = unconfirmed & ~BIT(i)
    :: else
    fi
}

inline adopt(i, c) {
    if :: HAS(NODES(c), i) && CURRENT(i) != c -> version[i]++; CURRENT(i) = c :: else fi
}

inline reload(set, c) {
    changes++;
    EACH(a, set) adopt(a, c) END;
    count_votes(set)
}

inline restart_daemon(i, c) {
    changes++; break_rings(BIT(i)); adopt(i, c);
    last_members[i] = 0; last_seq[i] = 0; last_term[i] = 0; last_weighted = last_weighted & ~BIT(i)
}

inline lose_disk(c) {
    has_lost_disk = 1; restart_daemon(0, c);
    old_voters[0] = 0; unconfirmed = unconfirmed | 1;
    EACH(a, ALL) STORED(0, a) = 0 END;
    form_ring(NODES(c))
}

#define EVERYONE (NODES(FIRST) | NODES(SECOND) | NODES(THIRD))

#define RING(set) :: d_step { rings < RINGS && !((set) & ~EVERYONE) -> form_ring(set); skip }
#define FOUR(set) RING(set) RING(set + 1) RING(set + 2) RING(set + 3)

#define CHANGE(i, c) \
    :: d_step { changes < CHANGES && ring[i] && !(ring[i] & (BIT(i) - 1)) && !(ring[i] & ~NODES(c)) -> \
                reload(ring[i], c); skip } \
    :: d_step { changes < CHANGES && rings < RINGS && version[i] && HAS(NODES(c), i) -> restart_daemon(i, c) }

#define NODE(i) \
    :: d_step { HAS(in_term, i) -> store(i) } \
    :: d_step { HAS(in_term, i) && (old_voters[i] != BIT(CURRENT(i)) || HAS(unconfirmed, i)) -> \
                confirm(i); skip } \
    CHANGE(i, FIRST) CHANGE(i, SECOND) CHANGE(i, THIRD)

active proctype cluster() {
    d_step {
        EACH(a, EVERYONE) version[a] = 1; CURRENT(a) = (HAS(NODES(FIRST), a) -> FIRST : GROWN) END;
        EACH(a, NODES(FIRST))
            ring[a] = NODES(FIRST); old_voters[a] = BIT(FIRST);
            last_members[a] = NODES(FIRST); last_seq[a] = 1; last_term[a] = 1;
            EACH(b, NODES(FIRST)) STORED(a, b) = 1 END
        END;
        unconfirmed = EVERYONE & ~NODES(FIRST); terms = 1; last_acted = 1;
        in_term = NODES(FIRST); acting = in_term; last_weighted = (FIRST == WEIGHTED -> in_term : 0)
    }
    do
    RING(1) RING(2) RING(3) FOUR(4) FOUR(8) FOUR(12)
    NODE(0) NODE(1) NODE(2) NODE(3)
#ifdef LOSE
    :: d_step { changes < CHANGES && rings < RINGS && !has_lost_disk -> lose_disk(FIRST); skip }
    :: d_step { changes < CHANGES && rings < RINGS && !has_lost_disk -> lose_disk(SECOND); skip }
#endif
    od
}
