/*
 * A model of one split of a ring, which the other models treat as an instant. Messages have safe delivery:
 * if one node delivers a message before the split, all others deliver it, but perhaps only after they have
 * learnt of the split. They then drop a command, so the two sides' tables can differ.
 *
 * There are four nodes and one service. After the split, nodes may meet without quorum and adopt each
 * other's tables, and one may restart. Three of them then begin a covered term with the table of any witness.
 * With PAIR there are two nodes with two_node, and both go on under the claim OWN.
 *
 * Options:  -DPAIR
 *           -DWITHOUT=RULE (remove that rule)
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(n) (WITHOUT != n)

#define SPLIT    1  /* A node that changes its table while the ring splits suspects the nodes that have left. */
#define UNITE    2  /* Witnesses that meet suspect every node that any of them suspects. */
#define RETAIN   3  /* What the members own is determined again whenever the members change. */
#define WITHHOLD 4  /* No unit is activated while the ring splits. */

#if WITHOUT == RETAIN
#define PAIR
#endif

#ifdef PAIR
#define N 2
#else
#define N 4
#endif
#define NODES       ((1 << N) - 1)
#define BIT(i)      (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define FIRST(set)  (HAS(set, 0) -> 0 : 1)

#define EACH(i, set) for (i : 0 .. N - 1) { if :: !HAS(set, i) :: else ->
#define END          fi }; skip

byte holds;               /* the nodes that run the service */
byte ring = NODES;        /* the nodes that go on after the split */
byte released;
byte a, target;

/* What each node has in memory. */
byte owner[N];            /* the holder according to the table */
byte suspects[N];
bool is_retained[N];      /* under OWN, the service belongs to this side */

inline start(i) {
    holds = holds | BIT(i);
    assert(holds == BIT(i))  /* Invariant: one holder. */
}

#ifdef PAIR

active proctype cluster() {
    /* The ring may already be under OWN, because it waits for a node that has been removed. */
    select(target : 0 .. 1);
    start(target);
    EACH(a, NODES) owner[a] = holds END;
    if :: EACH(a, NODES) is_retained[a] = true END :: skip fi;
    if :: holds = 0; EACH(a, NODES) owner[a] = 0 END :: skip fi;

    EACH(a, NODES) is_retained[a] = HAS(owner[a], a) || (!RULE(RETAIN) && is_retained[a]) END;
    do
    :: select(a : 0 .. 1);
        if
        :: is_retained[a] && !owner[a] -> owner[a] = BIT(a); start(a)
        :: HAS(holds, a) -> holds = holds & ~BIT(a); owner[a] = 0
        :: else
        fi
    od
}

#else

byte early, side, other, witnesses = NODES, meetings, suspected;

/*
 * Node i delivers a command and a report. Before the split it starts the service on `target`. During the
 * split it drops the command, and so may choose another node.
 */
inline deliver(i) {
    if
    :: HAS(early, i) -> owner[i] = BIT(target); if :: i == target -> start(i) :: else fi
    :: else ->
        if :: !RULE(WITHHOLD) -> owner[i] = BIT(other) & ~(side | BIT(i)) :: else fi;
        if :: RULE(SPLIT) -> suspects[i] = NODES & ~(side | BIT(i)) :: else fi
    fi
}

inline adopt(i, j) {
    owner[i] = owner[j];
    if :: RULE(UNITE) -> suspects[i] = suspects[i] | suspects[j]; suspects[j] = suspects[i] :: else fi
}

#define MAY_CLAIM (!(suspected & ~ring & ~released))
#define MAY_KEEP  (owner[other] & ring)

active proctype cluster() {
    select(target : 0 .. 3); select(other : 0 .. 3); select(early : 0 .. 15);
    if :: side = NODES & ~early :: skip fi;  /* The others stay together, or each is alone. */
    EACH(a, NODES) deliver(a) END;
    target = 0; other = 0; early = 0; side = 0;

    do
    :: meetings < 2 -> meetings++; select(a : 0 .. 3); select(other : 0 .. 3);
        if :: HAS(witnesses, a) && HAS(witnesses, other) -> adopt(a, other) :: else fi
    :: witnesses == NODES -> select(a : 0 .. 3); witnesses = NODES & ~BIT(a)
    :: break
    od;

    /* begin_term keeps the table of the witness `other`, and the members report what they run. */
    select(a : 0 .. 3); ring = NODES & ~BIT(a); select(other : 0 .. 3);
    HAS(ring & witnesses, other);
    EACH(a, ring & witnesses)
        if :: RULE(UNITE) || a == other -> suspected = suspected | suspects[a] :: else fi
    END;
    owner[other] = owner[other] | holds & ring;

    do
    :: holds = holds & ring; released = NODES & ~ring; owner[other] = owner[other] & ring
    :: !(holds & ring) && !(owner[other] & ~ring) && (MAY_CLAIM || MAY_KEEP) -> start(FIRST(ring))
    od
}

#endif
