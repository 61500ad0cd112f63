/*
 * A model of two nodes of which one goes on without the other's disk (aisexec/services/durable/agreement.py).
 *
 * Each node has quorum alone. A disk may take any time to store a view, and any disk may be reported as failing.
 * A node may miss the end of a ring's messages. A node that is alone has fenced its peer, which then knows only
 * what is on its disk. The model asks whether a view is committed without the changes of an earlier committed one.
 * `resume` is the same in the previous release, so a node of that release may join at any time.
 *
 * Options:  -DRINGS=n (the number of rings after the first)
 *           -DWITHOUT=RULE (remove that rule)
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(n) (WITHOUT != n)

#define RESIGN 1    /* A view is committed without a node's disk only after that node has confirmed the view. */
#define SURVIVOR 2  /* Only a node that could go on after its peer's loss goes on without the peer's disk. */
#define REMEMBER 3  /* The view that removes a member lists it as a previous one. */

#define BOTH 3
#define VIEWS_MAX 6
#define BIT(i)      (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define WITH(array, number) (ring & ((array[0] == number) | (array[1] == number) << 1))
#define MAY_SURVIVE(set)    (!RULE(SURVIVOR) || (set) & kept_quorum & always_members)

byte rings, ring = BOTH;
byte view = 1, views = 1;       /* the ring's view, or 0, and the number of the newest one */
byte members[VIEWS_MAX + 1], previous[VIEWS_MAX + 1];
byte ancestors[VIEWS_MAX + 1];  /* the views whose changes each view has, including itself */
byte committed = 2;             /* the views that have been committed */
byte known[2] = 1, stored[2] = 1;  /* the view in each node's memory, and that on its disk */
byte kept_quorum = BOTH;
byte always_members = BOTH;     /* the members of all views since the ring's start or its last committed view */

hidden byte newest, sources, earlier, counted;

inline begin_view(from) {
    views++; members[views] = sources; previous[views] = earlier;
    ancestors[views] = ancestors[from] | BIT(views);
    view = views; always_members = always_members & sources
}

/* `decide` and `next_view`. `ahead` has the nodes with the highest position. */
inline resume(ahead) {
    newest = (ring == 1 || ring == BOTH && known[0] > known[1] -> known[0] : known[1]);
    sources = WITH(known, newest) & members[newest] & ahead;
    earlier = (sources & kept_quorum -> 0 : members[newest] | previous[newest]);
    if
    :: sources && !(earlier & ~ring) ->
        kept_quorum = kept_quorum & sources;  /* `Writer.replaced` runs before the synchronisation ends */
        begin_view(newest)
    :: else
    fi
}

/* `Agreement._commit_view`. */
inline commit() {
    counted = ring & ~members[view] & (RULE(RESIGN) -> WITH(known, view) : BOTH);
    counted = (!(counted & previous[view]) || MAY_SURVIVE(members[view]) -> counted : 0) | WITH(stored, view);
    if
    :: !((ring | previous[view]) & ~counted) ->
        assert(!(committed & ~ancestors[view]));  /* Invariant: no committed change is lost. */
        committed = committed | BIT(view); always_members = members[view];
        kept_quorum = kept_quorum | members[view]
    :: else
    fi
}

/* A renewal, a promotion, or the removal of a member with a failing disk. */
inline change_members(set) {
    sources = set; earlier = (HAS(committed, view) -> 0 : previous[view]);
    earlier = earlier | (RULE(REMEMBER) -> members[view] & ~sources : 0);
    begin_view(view)
}

inline restart(i) {
    known[i] = stored[i]; kept_quorum = kept_quorum & ~BIT(i)
}

inline form_ring(set) {
    rings++; ring = set; view = 0; always_members = BOTH
}

#define MAY_BEGIN (views < VIEWS_MAX)

/* A node delivers the views in order, so it has also seen each one that left it out. */
#define NODE(i) \
    :: d_step { view && HAS(ring, i) -> known[i] = view; kept_quorum = kept_quorum & (always_members | BIT(1 - i)) } \
    :: stored[i] = known[i] \
    :: d_step { !view -> restart(i) } \
    :: d_step { rings < RINGS -> form_ring(BIT(i)); restart(1 - i) } \
    :: d_step { MAY_BEGIN && !view -> resume(BIT(i)); skip } \
    :: d_step { MAY_BEGIN && members[view] == BOTH && MAY_SURVIVE(BIT(i)) -> change_members(BIT(i)) }

active proctype cluster() {
    d_step { members[1] = BOTH; ancestors[1] = BIT(1) }
    do
    NODE(0) NODE(1)
    :: d_step { rings < RINGS -> form_ring(BOTH) }
    :: d_step { MAY_BEGIN && !view -> resume(BOTH); skip }
    :: d_step { MAY_BEGIN && view && members[view] != ring -> change_members(ring) }
    :: d_step { MAY_BEGIN && HAS(committed, view) && previous[view] & ~members[view] -> change_members(members[view]) }
    :: d_step { view && !HAS(committed, view) -> commit(); skip }
    od
}
