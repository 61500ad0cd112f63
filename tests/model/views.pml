/*
 * A model of durable state while the votes change (aisexec/services/durable/view_change.py).
 *
 * There are three nodes. Under PLAIN each has one vote, and under WEIGHTED node 0 has three. A disk may take
 * any time to store a view, and a node that restarts may come back with either configuration. The ledger is
 * reduced to what tests/model/ledger.pml checks: it tells at most one ring that it has kept quorum. Every member
 * of a view has all its state, so the model asks only whether a ring resumes without the last committed view.
 *
 * Options:  -DRINGS=n (the number of rings after the first)
 *           -DCHANGES=n (the number of reloads and restarts)
 *           -DWITHOUT=RULE (remove that rule)
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(n) (WITHOUT != n)

#define JOINT   1  /* A view drops the old voters only after a view with both has been committed. */
#define ABANDON 2  /* Kept quorum is no reason to resume if the absent nodes cover by any recorded voters. */

#define PLAIN    1
#define WEIGHTED 2

#define N 3
#define ALL 7
#define VIEWS_MAX 7
#define BIT(i)      (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define EACH(i, set) for (i : 0 .. N - 1) { if :: !HAS(set, i) :: else ->
#define END          fi }; skip

/* `sets` has one bit for each configuration. */
#define IS_MAJORITY(set)      (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) > 1)
#define ALL_COVER(sets, set)  ((!((sets) & PLAIN) || IS_MAJORITY(set)) && (!((sets) & WEIGHTED) || HAS(set, 0)))
#define ANY_COVERS(sets, set) ((sets) & PLAIN && IS_MAJORITY(set) || (sets) & WEIGHTED && HAS(set, 0))

byte rings, changes;
byte ring[N], configured[N];
byte kept_quorum;  /* the nodes that have had quorum ever since a view of theirs was committed */

byte views = 1;    /* the number of the newest view */
byte members[VIEWS_MAX + 1], previous[VIEWS_MAX + 1], voter_sets[VIEWS_MAX + 1];
byte ancestors[VIEWS_MAX + 1];  /* the views whose changes each view has, including itself */
byte committed;                 /* the views that have been committed */
byte view[N], stored[N];        /* each node's current view, or 0, and the view on its disk */

hidden byte a, wanted, newest, missing, recorded_by, is_kept;

inline read_configurations(set) {
    wanted = 0; EACH(a, set) wanted = wanted | configured[a] END
}

inline begin_view(set, from, earlier, sets) {
    views++;
    members[views] = set; previous[views] = earlier; voter_sets[views] = sets;
    ancestors[views] = ancestors[from] | BIT(views);
    EACH(a, set) view[a] = views END
}

/* `decide` and `next_view`. */
inline resume(set) {
    read_configurations(set); newest = 0; is_kept = 0;
    EACH(a, set) newest = (stored[a] > newest -> stored[a] : newest) END;
    EACH(a, set) is_kept = is_kept || HAS(kept_quorum, a) && stored[a] == newest END;
    missing = (members[newest] | previous[newest]) & ~(set);
    if
    :: ANY_COVERS(wanted, set) && !ALL_COVER(voter_sets[newest], members[newest] & ~(set)) &&
       (!missing || ALL_COVER(voter_sets[newest] | wanted, set) ||
        is_kept && !(RULE(ABANDON) && ANY_COVERS(voter_sets[newest], ALL & ~(set)))) ->
        begin_view(set, newest, (is_kept -> 0 : members[newest] | previous[newest]), voter_sets[newest] | wanted)
    :: else
    fi
}

/* `is_view_committed`. */
inline commit(i) {
    recorded_by = 0;
    EACH(a, ring[i]) recorded_by = recorded_by | (stored[a] == view[i]) << a END;
    if
    :: ALL_COVER(voter_sets[view[i]], recorded_by) || !((ring[i] | previous[view[i]]) & ~recorded_by) ->
        assert(!(committed & ~ancestors[view[i]]));  /* Invariant: no committed change is lost. */
        committed = committed | BIT(view[i]); kept_quorum = ring[i]
    :: else
    fi
}

/* `needs_renewal` and `renewed`. */
inline renew(i) {
    read_configurations(ring[i]); newest = view[i];
    if
    :: wanted != voter_sets[newest] || previous[newest] & ~members[newest] ->
        wanted = wanted | (RULE(JOINT) && wanted & ~voter_sets[newest] -> voter_sets[newest] : 0);
        begin_view(ring[i], newest, 0, wanted)
    :: else
    fi
}

inline break_rings(set) {
    EACH(a, ALL) if :: ring[a] & (set) -> ring[a] = 0; view[a] = 0 :: else fi END
}

inline form_ring(set) {
    rings++; break_rings(set); read_configurations(set);
    EACH(a, set) ring[a] = set END;
    if
    :: !ANY_COVERS(wanted, set) -> kept_quorum = kept_quorum & ~(set)
    :: else -> kept_quorum = kept_quorum & (set)
    fi
}

#define RING(set) :: d_step { rings < RINGS -> form_ring(set); skip }

#define CHANGE(i, c) \
    :: d_step { changes < CHANGES && IS_FIRST(i) -> changes++; EACH(a, ring[i]) configured[a] = c END } \
    :: d_step { changes < CHANGES -> changes++; break_rings(BIT(i)); configured[i] = c; \
                kept_quorum = kept_quorum & ~BIT(i) }

#define IS_FIRST(i) (ring[i] && !(ring[i] & (BIT(i) - 1)))

#define NODE(i) \
    :: d_step { view[i] -> stored[i] = view[i] } \
    :: d_step { IS_FIRST(i) && !view[i] && views < VIEWS_MAX -> resume(ring[i]); skip } \
    :: d_step { IS_FIRST(i) && view[i] && !HAS(committed, view[i]) -> commit(i); skip } \
    :: d_step { IS_FIRST(i) && view[i] && HAS(committed, view[i]) && views < VIEWS_MAX -> renew(i); skip } \
    CHANGE(i, PLAIN) CHANGE(i, WEIGHTED)

active proctype cluster() {
    d_step {
        members[1] = ALL; voter_sets[1] = PLAIN; ancestors[1] = BIT(1); committed = BIT(1); kept_quorum = ALL;
        EACH(a, ALL) ring[a] = ALL; configured[a] = PLAIN; view[a] = 1; stored[a] = 1 END
    }
    do
    RING(1) RING(2) RING(3) RING(4) RING(5) RING(6) RING(7)
    NODE(0) NODE(1) NODE(2)
    od
}
