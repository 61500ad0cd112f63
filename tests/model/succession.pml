/*
 * A model of rule SUCCESSION. With last_man_standing, a ring that has quorum lowers its expected votes to its
 * own size after a while. A majority of that ring and a majority of the whole cluster can then have quorum at
 * the same time. tests/model/ledger.pml assumes that only one of them acts, and this model checks that.
 *
 * There are five nodes with one vote each, and wait_for_all is not set. The tie breaker is the
 * lowest node, and any half of the expected votes may get quorum. Leases and tables are left out.
 *
 * Options:  -DRINGS=n (the number of rings after the first)
 *           -DFAULTS=n (the number of restarts)
 *           -DBY_HAND (an operator lowers the expected votes of a majority instead; other nodes learn of that
 *           only from the records on their disks)
 *           -DWITHOUT=RULE (remove that rule)
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(n) (WITHOUT != n)

#define SUCCESSION 1  /* If others may have continued the members' newest term, all absent nodes need proof. */
#define LOWERED    2  /* A lowered quorum counts only once enough disks have stored it. */

#define N 5
#define NODES 31
#define BIT(i)      (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COUNT(set)  (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3) + HAS(set, 4))
#define MAX(a, b)   ((a) > (b) -> (a) : (b))

#define LOWEST(set) ((set) & -(set))
#define SUCCEEDS(kept, last) (2 * COUNT(kept) + (((kept) & LOWEST(last)) != 0) > COUNT(last))

#define EACH(i, set) for (i : 0 .. N - 1) { if :: !HAS(set, i) :: else ->
#define END          fi }; skip

byte rings, faults;
byte ring[N];             /* each node's ring; 0 once it has broken */
byte expected[N];
byte quorate = NODES;     /* a node keeps this flag until it is in a new ring, however long it is paused */
byte acting = NODES;      /* the nodes whose ring is intact and may grant */

byte last_members[N];     /* in memory: the members of its last term without a rival; 0 after a restart */
byte last_seq[N];

#ifdef BY_HAND
byte recorded[N];         /* the nodes that have a lowered quorum, according to each disk */
byte agreed;              /* the nodes whose lowered quorum has been on disks that cover */
#define IS_LOWERED(i) (expected[i] < 4)
#endif

hidden byte lowered, a, off, newest, highest, is_rivalled, others;

inline break_rings(set) {
    EACH(a, NODES) if :: ring[a] & (set) -> ring[a] = 0; acting = acting & ~BIT(a) :: else fi END
}

/* Only a term that may act becomes the predecessor of later ones. */
inline act(set) {
    newest = 0;
    EACH(a, set) newest = MAX(newest, last_seq[a]) END;
    EACH(a, set) last_members[a] = set; last_seq[a] = newest + 1 END;
    assert(!acting);  /* Invariant: one partition acts. */
    acting = set
}

inline begin_term(set) {
    newest = 0; is_rivalled = 0; others = 0;
    EACH(a, set) newest = MAX(newest, last_seq[a]) END;
    EACH(a, NODES) if :: !HAS(set, a) || !last_members[a] -> others = others | BIT(a) :: else fi END;
    EACH(a, set)
        if
        :: RULE(SUCCESSION) && (set) != NODES && last_seq[a] == newest &&
           !SUCCEEDS(last_members[a] & ~others, last_members[a]) -> is_rivalled = 1
        :: else
        fi
    END;
#ifdef BY_HAND
    lowered = 0;
    EACH(a, set) lowered = lowered | (recorded[a] & ~(set)) | (IS_LOWERED(a) -> BIT(a) : 0) END;
    /* A ring that knows of no lowered quorum expects no rival. */
    if :: !lowered && is_rivalled -> assert(!acting); acting = set :: else fi;
#endif
    if :: !is_rivalled -> act(set) :: else fi
}

#ifdef BY_HAND
#define HAS_QUORUM(set, votes) (2 * COUNT(set) > (votes))
#define IS_AGREED(set)         (!RULE(LOWERED) || 2 * COUNT(set) > N || agreed & (set))
#define MAY_LOWER(i)           (COUNT(ring[i]) > 2)
#define NOTE_HIGHER(i)         agreed = agreed & ~(expected[i] > 3 -> BIT(i) : 0)
#define STORE(i)               :: d_step { ring[i] && HAS(quorate, i) && IS_AGREED(ring[i]) -> store(i) }

/* A disk records the members' quorum, and a member counts the disks that have its own. */
inline store(i) {
    EACH(a, ring[i]) recorded[i] = recorded[i] & ~BIT(a) | (IS_LOWERED(a) -> BIT(a) : 0) END;
    EACH(a, ring[i])
        others = 0;
        EACH(off, ring[i]) others = others + HAS(recorded[off], a) END;
        agreed = agreed | (others > 2 && IS_LOWERED(a) -> BIT(a) : 0)
    END
}
#else
#define HAS_QUORUM(set, votes) (2 * COUNT(set) >= (votes))
#define IS_AGREED(set)         true
#define MAY_LOWER(i)           true
#define NOTE_HIGHER(i)         skip
#define STORE(i)
#endif

inline form_ring(set) {
    rings++; break_rings(set); highest = 0;
    /* The members that have quorum pass on their expected votes. */
    EACH(a, (set) & quorate) highest = MAX(highest, expected[a]) END;
    highest = (highest -> MAX(highest, COUNT(set)) : N);
    EACH(a, set) ring[a] = set; expected[a] = highest; NOTE_HIGHER(a) END;
    if
    :: HAS_QUORUM(set, highest) -> quorate = quorate | (set); if :: IS_AGREED(set) -> begin_term(set) :: else fi
    :: else -> quorate = quorate & ~(set)
    fi
}

inline lower_expected_votes(i) {
    EACH(a, ring[i]) expected[a] = COUNT(ring[i]) END
}

/* This also stands for a node that gets `BeginTerm` while its ring breaks, and so forgets its predecessor. */
inline restart_daemon(i) {
    break_rings(BIT(i));
    quorate = quorate & ~BIT(i); expected[i] = N; last_members[i] = 0; last_seq[i] = 0; NOTE_HIGHER(i)
}

/* All absent nodes are confirmed off at the same time. They forget their terms, and may start again later. */
inline confirm_off(i) {
    for (off : 0 .. N - 1) { if :: HAS(ring[i], off) :: else -> restart_daemon(off) fi }; skip;
    act(ring[i])
}

/* By symmetry, the first ring has the lowest nodes. */
#define RING(set) :: d_step { rings < RINGS && (rings || ((set) & (set) + 1) == 0) -> form_ring(set); skip }
#define FOUR(set) RING(set) RING(set + 1) RING(set + 2) RING(set + 3)

#define NODE(i) \
    :: d_step { ring[i] && HAS(quorate, i) && MAY_LOWER(i) -> lower_expected_votes(i) } \
    STORE(i) \
    :: d_step { ring[i] && HAS(quorate & ~acting, i) && IS_AGREED(ring[i]) -> confirm_off(i) } \
    :: d_step { rings < RINGS && faults < FAULTS -> faults++; restart_daemon(i) }

active proctype cluster() {
    d_step { EACH(a, NODES) ring[a] = NODES; expected[a] = N; last_members[a] = NODES; last_seq[a] = 1 END }
    do
    RING(1) RING(2) RING(3) FOUR(4) FOUR(8) FOUR(12) FOUR(16) FOUR(20) FOUR(24) FOUR(28)
    NODE(0) NODE(1) NODE(2) NODE(3) NODE(4)
    od
}
