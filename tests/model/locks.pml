/*
 * Which locks are in doubt after a node is lost: the part of rule REPORT that ledger.pml assumes.
 * aisexec/services/data/lck/doubts.py implements it.
 *
 * Three nodes with one client each use one resource, in shared or exclusive mode. The ring may break at any time.
 * The OBSERVER then loses the node LOST, and perhaps the third node too. LOST does not notice, and goes on.
 *
 * Options:  -DMESSAGES=n      the number of messages that the ring orders (default 5)
 *           -DWITHOUT=CLAUSE  removes one clause, which must give a counterexample
 *           -DWITHOUT=UNSENT  asserts that whatever LOST has requested is in doubt, which must fail
 *
 * Assumptions, from extended virtual synchrony:
 *  - A node delivers a safe message in the regular configuration only if all members have it, and all earlier ones.
 *  - The observer delivers every message that a node which stays with it has sent. It may miss the others' last ones.
 *  - Nothing is granted from the transitional configuration on.
 */

#ifndef MESSAGES
#define MESSAGES 5
#endif
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(clause) (WITHOUT != clause)
#define DOUBT_SAFE      1  /* a request is a safe message */
#define DOUBT_WAITING   2  /* a waiting request counts like a held lock */
#define DOUBT_LATE      3  /* so does a request that is delivered in the transitional configuration */
#define DOUBT_RELOCK    4  /* a relock only cancels a release that has not been sent */
#define DOUBT_EXCLUSIVE 5  /* only an exclusive holder shows that the lost node has got nothing */
#define DOUBT_STAYED    6  /* and only if its node has stayed */
#define DOUBT_SENT      7  /* and only if it still holds the lock at the end of the transitional configuration */
#define UNSENT          8

#define OBSERVER 0
#define LOST     2
#define UNLOCK    0
#define SHARED    1
#define EXCLUSIVE 2
#define HAS(set, i) ((set) >> (i) & 1)

/* The ring. */
byte sent, sender[MESSAGES], kind[MESSAGES];
byte stable;      /* the number of messages that all members have */
byte requesting;  /* the nodes whose last message was a request */

/* The tables of the observer (0) and of the lost node (1). */
#define AT(table, i) (3 * (table) + (i))
byte delivered[2];
byte mode[6];     /* of the node's lock or request, or 0 */
byte place[6];    /* of its request in the total order, counted from 1 while it waits, and 0 once it is granted */
#define HOLDS(table, i) (mode[AT(table, i)] && !place[AT(table, i)])
#define IS_HELD(table, as) (HOLDS(table, 0) && mode[AT(table, 0)] >= as || HOLDS(table, 1) && mode[AT(table, 1)] >= as || \
                            HOLDS(table, 2) && mode[AT(table, 2)] >= as)

/* The client of the lost node. */
byte asked_at;    /* the place of the request that it waits for, or 0 */
bool uses, may_relock;

byte n, stayed;
hidden byte i, next, turn;
hidden byte requested, is_excluded;

/* The oldest exclusive request goes first, and otherwise all shared ones. */
inline serve(table) {
    next = 3;
    for (i : 0 .. 2) {
        if
        :: place[AT(table, i)] && mode[AT(table, i)] == EXCLUSIVE &&
           (next == 3 || place[AT(table, i)] < place[AT(table, next % 3)]) -> next = i
        :: else
        fi
    };
    if :: next < 3 && !IS_HELD(table, SHARED) -> place[AT(table, next)] = 0 :: else fi;
    for (i : 0 .. 2) {
        if :: mode[AT(table, i)] == SHARED && !IS_HELD(table, EXCLUSIVE) -> place[AT(table, i)] = 0 :: else fi
    }; skip
}

inline apply(table, number) {
    mode[AT(table, sender[number])] = kind[number];
    place[AT(table, sender[number])] = (kind[number] != UNLOCK) * (number + 1)
}

inline deliver(table) { apply(table, delivered[table]); delivered[table]++; serve(table) }

inline send(node, what) {
    sender[sent] = node; kind[sent] = what; sent++;
    requesting = requesting ^ 1 << node;
    if
    :: node == LOST -> asked_at = (what != UNLOCK) * sent; may_relock = may_relock && !RULE(DOUBT_RELOCK)
    :: else
    fi
}

#define MAY_DELIVER(table) (delivered[table] < sent && (delivered[table] < stable || !RULE(DOUBT_SAFE) || \
                                                        kind[delivered[table] % MESSAGES] == UNLOCK))
#define EXCLUDES(i) (HOLDS(0, i) && (mode[i] == EXCLUSIVE || !RULE(DOUBT_EXCLUSIVE)) && \
                     (HAS(stayed, i) || !RULE(DOUBT_STAYED)))
#define IS_EXCLUDED (EXCLUDES(0) || EXCLUDES(1) || EXCLUDES(2))

/* The observer's transitional configuration. Of the lost nodes' messages, it has only the stable ones. */
inline judge() {
    requested = HOLDS(0, LOST) || (mode[LOST] && RULE(DOUBT_WAITING));
    is_excluded = IS_EXCLUDED;
    for (turn : delivered[0] .. sent - 1) {
        if
        :: turn < stable || HAS(stayed, sender[turn]) ->
            apply(0, turn);
            requested = requested || (sender[turn] == LOST && kind[turn] != UNLOCK && RULE(DOUBT_LATE))
        :: else
        fi
    };
    is_excluded = (RULE(DOUBT_SENT) -> IS_EXCLUDED : is_excluded);
    assert(!uses || (requested && !is_excluded));
    assert(RULE(UNSENT) || !(requested && is_excluded))
}

active proctype ring() {
    do
    :: atomic { sent < MESSAGES -> select(n : 0 .. 2);
                if
                :: !HAS(requesting, n) && !(n == LOST && uses) -> d_step { send(n, SHARED); n = 0 }
                :: !HAS(requesting, n) && !(n == LOST && uses) -> d_step { send(n, EXCLUSIVE); n = 0 }
                :: HAS(requesting, n) && !(n == LOST && uses) -> d_step { send(n, UNLOCK); n = 0 }
                :: else -> n = 0
                fi }
    :: d_step { stable < sent -> stable++ }
    :: d_step { MAY_DELIVER(0) && delivered[0] < stable -> deliver(0) }
    :: d_step { MAY_DELIVER(1) -> deliver(1) }
    :: d_step { asked_at && delivered[1] >= asked_at && HOLDS(1, LOST) -> uses = true; asked_at = 0 }
    :: d_step { uses -> uses = false; may_relock = true }  /* the release waits for the token */
    :: d_step { may_relock -> uses = true; may_relock = false }
    :: d_step { stayed = 1 << OBSERVER; judge() }; break
    :: d_step { stayed = 7 & ~(1 << LOST); judge() }; break
    od
}
