/*
 * A model of a node that catches up with durable state (aisexec/services/durable/writer.py).
 *
 * There are three nodes with one vote each, and one change. A view begins with its sources as members. The
 * other nodes of the ring record it, fetch its state, and become members only with the next view. Any node
 * may restart between two rings, so a ring knows only what is on its disks. Whenever a ring has no view, the
 * model also checks what a forced resume would keep.
 *
 * The disk of node 2 may hang or fill up at any time, and may or may not be reported as failing. The node goes
 * on in memory, and a ring then knows what it has there. Its writes land when the disk resumes, in whichever
 * ring that is, or are lost with its power. It can be the only member of a view.
 *
 * A ring with a member of the previous release has no rule PROMOTE. That rule is never forced here, and `resume`
 * is the same in both releases, so the invariants on data cover a node of that release that joins later.
 * They also cover `Agreement.may_promote`, which allows fewer promotions because real view numbers can fall.
 *
 * Options:  -DRINGS=n (the number of rings after the first)
 *           -DBAD_DISK=1 (add that disk and rule PROMOTE)
 *           -DWITHOUT=RULE (remove that rule)
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#ifndef BAD_DISK
#define BAD_DISK 0
#endif
#define RULE(n) (WITHOUT != n)

#define MEMBER 1  /* A copy is complete only if its node is a member of the view that it has recorded. */
#define KEEP 2    /* A disk keeps its old state until the new one is complete. */
#define OWN_VIEW 3     /* That old state keeps its own view, and does not pass for one of the recorded view. */
#define SECOND_DISK 4  /* The only member of a view does not commit a change. It has no quorum by itself. */
#define MEMBER_FIRST 5 /* A non-member records a view only after a member has, even if all members fail. */
#define PROMOTE 6      /* A non-member that waits for the members' disks becomes a member of the next view. */

#define N 3
#define ALL 7
#define VIEWS_MAX 6
#define BIT(i)      (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COVERS(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) > 1)
#define EACH(i, set) for (i : 0 .. N - 1) { if :: !HAS(set, i) :: else ->
#define END          fi }; skip

byte rings, ring;
byte view, views = 1;         /* the ring's view, or 0, and the number of the newest one */
byte members[VIEWS_MAX + 1];
byte stored[N];               /* the view on each disk */
byte complete, having;        /* the disks that have the state of their view, and those that have the change */
byte state[N];                /* the view of the complete state on each disk, or 0 if there is none */
byte reached[N];              /* for the invariants: the view of the newest state that each disk has had */
bit is_mixed;                 /* a member runs release 1.6.0, which commits on one disk */
bit is_applied, was_written, is_acknowledged;

/* While the disk of BAD is stuck, the variables above describe that node's memory, and these its disk. */
#define BAD 2
bit is_stuck;
hidden byte is_reported;  /* chosen again in each step, because a report may be late or wrong */
byte real_stored, real_state, real_reached;
bit real_complete, real_having;
#define WORKING         (ring & ~(is_stuck << BAD))
#define ABLE            (members[view] & ~(is_reported << BAD))
#define REAL(set, real) (is_stuck -> (set) & ~BIT(BAD) | real << BAD : (set))

/* `Agreement.members_recorded`. */
#define MEMBERS_RECORDED ((ABLE || !RULE(MEMBER_FIRST)) && !(ABLE & ~recorded_by))
#define MAY_PROMOTE      (BAD_DISK && RULE(PROMOTE) && !MEMBERS_RECORDED)

hidden byte a, newest, sources, recorded_by;

inline find_nodes(number) {
    recorded_by = 0; EACH(a, ring) recorded_by = recorded_by | (stored[a] == number) << a END
}

inline find_disks(number) {
    find_nodes(number); recorded_by = ring & REAL(recorded_by, (real_stored == number))
}

inline stick() {
    is_stuck = 1; real_stored = stored[BAD]; real_state = state[BAD]; real_reached = reached[BAD];
    real_complete = HAS(complete, BAD); real_having = HAS(having, BAD)
}

inline unstick() {
    is_stuck = 0; real_stored = 0; real_state = 0; real_reached = 0; real_complete = 0; real_having = 0
}

inline lose_power() {
    stored[BAD] = real_stored; state[BAD] = real_state; reached[BAD] = real_reached;
    complete = REAL(complete, real_complete); having = REAL(having, real_having)
}

inline begin_view(set) {
    views++; view = views; members[view] = set
}

/* `decide`. */
inline resume() {
    newest = 0; EACH(a, ring) newest = (stored[a] > newest -> stored[a] : newest) END;
    find_nodes(newest);
    sources = recorded_by & complete & (RULE(MEMBER) -> members[newest] : ALL);
    sources = (sources & having -> sources & having : sources);
    if
    :: sources && !COVERS(members[newest] & ~ring) ->
        is_applied = (sources & having) > 0;
        assert(is_applied || !is_acknowledged);  /* Invariant: no acknowledged change is lost. */
        begin_view(sources)
    :: else -> assert(ring != ALL)  /* Invariant: all nodes together resume without an operator. */
    fi
}

inline save(i, is_complete) {
    stored[i] = view;
    complete = complete & ~BIT(i) | is_complete << i;
    if
    :: is_complete -> state[i] = view; reached[i] = view; having = having & ~BIT(i) | is_applied << i
    :: !is_complete && !RULE(KEEP) -> state[i] = 0; having = having & ~BIT(i)
    :: !is_complete && !RULE(OWN_VIEW) -> state[i] = view
    :: else
    fi
}

/* `newest_holders`. Invariant: `go-on` keeps the newest state that any of these disks has ever had. */
inline go_on() {
    newest = 0; EACH(a, ring) newest = (state[a] > newest -> state[a] : newest) END;
    EACH(a, ring) assert(reached[a] <= newest && (state[a] < newest || reached[a] == newest)) END
}

/* `Writer.advance`. */
inline advance(i) {
    find_disks(view);
    if
    :: HAS(members[view], i) || stored[i] == view -> save(i, 1)
    :: else -> if :: MEMBERS_RECORDED -> save(i, 0) :: else fi
    fi
}

/* `Agreement.on_saved`. The report of a node that has caught up may be late, so this is a step of its own. */
inline renew() {
    find_disks(view);
    sources = members[view] | recorded_by & REAL(complete, real_complete);
    if
    :: COVERS(recorded_by) && sources != members[view] -> begin_view(sources)
    :: else
    fi
}

/* `Agreement.on_ready`. As a member, the node records the view only together with its state. */
inline promote(i) {
    is_reported = 0; find_disks(view);
    if
    :: MAY_PROMOTE -> sources = members[view] | BIT(i); begin_view(sources)
    :: else
    fi
}

/* Invariant: if two disks work and one is outside the view, some working disk has a step that brings it nearer. */
inline check_progress() {
    is_reported = is_stuck; find_disks(view);
    assert(!COVERS(WORKING) || !(WORKING & ~members[view]) ||
           WORKING & members[view] & ~recorded_by || MEMBERS_RECORDED || MAY_PROMOTE)
}

/* `is_change_committed`. */
inline acknowledge() {
    find_disks(view);
    sources = REAL(having, real_having);
    if
    :: COVERS(recorded_by) && ((is_mixed || !RULE(SECOND_DISK)) && !(members[view] & ~sources) ||
                               COVERS(members[view] & sources)) ->
        is_acknowledged = 1;
        assert(is_mixed || COVERS(sources))  /* Invariant: an acknowledged change is on two disks. */
    :: else
    fi
}

#define RING(set) :: d_step { rings < RINGS -> rings++; ring = set; view = 0; is_applied = 0 }
#define NODE(i)   :: d_step { view && HAS(ring, i) -> is_reported = 0; advance(i); skip } \
                  :: d_step { BAD_DISK && view && HAS(ring, i) -> is_reported = 1; advance(i); skip } \
                  :: d_step { view && views < VIEWS_MAX && HAS(ring & ~members[view], i) -> promote(i); skip }

active proctype cluster() {
    d_step { ring = ALL; view = 1; members[1] = ALL; complete = ALL; EACH(a, ALL) stored[a] = 1; state[a] = 1; reached[a] = 1 END }
    if :: is_mixed = 1 :: skip fi;
    do
    RING(3) RING(5) RING(6) RING(7)
    NODE(0) NODE(1) NODE(2)
    :: d_step { !view && views < VIEWS_MAX -> resume(); skip }
    :: d_step { view && views < VIEWS_MAX -> renew(); skip }
    :: d_step { view && !was_written -> was_written = 1; is_applied = 1 }
    :: d_step { view && is_applied -> acknowledge(); skip }
    :: d_step { !view -> go_on() }
    :: d_step { view -> check_progress() }
    :: d_step { BAD_DISK && !is_stuck && !is_mixed -> stick() }
    :: d_step { is_stuck -> unstick() }
    :: d_step { is_stuck && !view -> lose_power() }
    od
}
