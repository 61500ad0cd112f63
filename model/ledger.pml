/*
 * A model of the ledger: which partition may act, and when it may take over from an absent node.
 *
 * aisexec/services/ledger/ implements the actions under the same names, and docs/internals/ledger.md explains
 * the rules. `make test-all` checks every topology, and checks that removing any one rule breaks an invariant.
 *
 * Choose one topology:   -DTHREE  -DDEVICE  -DFOREIGN  -DTWO_NODE
 * Choose one subject:    -DHOLDER  -DDURABLE  -DADMIN
 * Options:               -DFENCING (a fence is required, and whole machines may pause)
 *                        -DSELF_FENCING (stops hang, so only a fence or an armed watchdog ends a holder)
 *                        -DLINGERING (a node counts the device's vote for a tick after it has moved)
 *                        -DPRIVILEGE=LONG (a node changes its timeouts) or -DPRIVILEGE=UNLEASED (maintenance)
 *                        -DFAULTS=n (the number of crashes, restarts and lost disks; default: unbounded)
 *                        -DWITHOUT=RULE (remove that rule, as in -DWITHOUT=COVER)
 *
 * Assumptions:
 *  - Totem delivers a safe message to all members of the ring, or nobody acts on it.
 *  - Except with two_node or a lingering vote, two partitions never begin to act at the same time.
 *    model/succession.pml checks that for last_man_standing.
 *  - A fence device, or an operator who confirms that a node is off, tells the truth.
 *  - At most one node is without its ledger at a time.
 *  - A node notices a break in the quorum device's votes before its next term.
 *  - A lease includes the time that a node needs to stop, or to be reset by its watchdog.
 *  - A daemon without self-fencing does not feed a watchdog that a crashed daemon has left running.
 *  - A write of the ledger file is one step. model/disk.pml checks the rules that justify this.
 *  - Clocks run at the same rate; the code adds a margin to each wait. Only the order of admin commands relies on the time of day.
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(n) (WITHOUT != n)

#define QUORUM    1  /* Only a partition with quorum begins a term or accepts a command. */
#define INFORMED  2  /* A term that may have missed another one is blind, and trusts nothing it remembers. */
#define EXCLUSIVE 3  /* Unless its witnesses cover, a term waits for all absent nodes before it grants. */
#define LEASE     4  /* Others wait for the lease that the ledger records for a node, not for their own. */
#define PROOF     5  /* A proof that a node is off expires when the node returns or a term is blind. */
#define COVER     6  /* A longer lease takes effect only when the disks that record it cover. */
#define RETRACT   7  /* A node announces a shorter lease only when its own disk has it. */
#define NEW_DISK  8  /* If the quorum depends on an empty disk, absent nodes count as unleased. */
#define PERSIST   9  /* A command is acknowledged only when it is on disk. */
#define OWN       10 /* Members pass on what they hold only if no blind term has left that in doubt. */
#define WATCHDOG  11 /* A watchdog replaces a fence only if no blind term has passed since it was seen armed. */
#define UNCONFIRMED 12 /* A node without a confirmed lease uses SHORT, for which every blind term waits. */
#define TURNS     13 /* With a device, a term that is not covered is blind. */
#define OVERLAP   14 /* A blind term also waits until the other side has stopped counting the device's vote. */
#define LEAVE     15 /* A node that has announced its leave no longer resumes durable state by itself. */
#define BREAK     16 /* If the device's vote returns after a break, a term whose members do not cover ends. */

#define BIT(i)      (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define COUNT(set)  (HAS(set, 0) + HAS(set, 1) + HAS(set, 2))
#define MAX(a, b)   ((a) > (b) -> (a) : (b))
#define MIN(a, b)   ((a) < (b) -> (a) : (b))

/* N nodes run aisexec. Voter 2 is a third node, a quorum device, or a corosync node that has no ledger. */
#if defined(THREE)
#define N 3
#define IN_RINGS 7
#elif defined(FOREIGN)
#define N 2
#define IN_RINGS 7
#else
#define N 2
#define IN_RINGS 3
#endif
#define NODES ((1 << N) - 1)

/* The device is in no ring. It is a witness for the nodes for which it has voted without a break. */
#ifdef DEVICE
#define DEVICE_VOTE 4
#else
#define DEVICE_VOTE 0
#endif

#ifdef TWO_NODE
#define VOTERS 3
#define NEEDED 1
#else
#define VOTERS 7
#define NEEDED 2
#endif

/* A set of voters covers if all other votes together cannot have quorum. */
#define COVERS(set) (COUNT(VOTERS & ~(set)) < NEEDED)

/* Leases, in ticks. An unleased node keeps what it has until there is proof that it is off. */
#define SHORT    1
#define LONG     2
#define UNLEASED 3
#define LEASED(length) ((length) == UNLEASED -> SHORT : (length))

#define EACH(i, set) for (i : 0 .. N - 1) { if :: !HAS(set, i) :: else ->
#define END          fi }; skip
#define AT(i, j)     ((i) * N + (j))

/* The world. */
byte running = NODES;     /* the nodes whose daemon runs */
byte paused;              /* machines that are frozen, so that their leases do not expire on time */
byte ring[3];             /* each voter's quorate ring; 0 once it has broken */
byte in_term;             /* the nodes whose ring is intact and has begun a term */
byte holds;               /* the nodes that use the resource */
byte lease[N];            /* the ticks for which a node may still use it; the guard enforces this */
byte faults;
byte lingering;           /* the nodes that count the device's vote although it has moved */
byte overdue;             /* those that have done so for a tick, and stop before the next one */

/* What each node has in memory. */
byte witnesses[N];        /* the voters whose last term is this node's last term; 0 after a restart */
byte waiting[N * N];      /* [i, j]: the ticks until j's lease is over, as i counts them */
byte released[N];         /* the absent nodes that hold nothing any more */
byte unknown;             /* the nodes that must not grant anything until all absent nodes are released */
byte doubted;             /* those of them that have been in a blind term since they last knew everything */
byte owner[N];            /* the holder according to the replicated table, as a set */
byte recorded[N * N];     /* [i, j]: the longest lease on which j may rely */
byte wanted[N];           /* the lease that the node's configuration, or maintenance, asks for */
byte relied[N];           /* the lease on which the node relies */
byte proof[N];            /* the nodes that i has seen off, but has not announced yet */

/* What each node has on disk. */
byte stored[N * N];       /* a copy of `recorded` */
byte stored_relied[N];    /* a copy of `relied` */
byte new_disk;            /* the node that has lost its disk and has not stored a ledger since */

#ifdef DURABLE
byte view[N];             /* on disk: the members of the last view that the node was in */
byte newest = NODES;      /* the nodes whose view is the newest one */
byte has_data = NODES;    /* the disks that have every acknowledged change */
byte continuous;          /* the nodes that can have missed no term since their view began */
byte writable;            /* the nodes that accept changes */
byte leaving;             /* the nodes that have announced their leave, and are still stopping */
#endif

#ifdef SELF_FENCING
byte armed;               /* the nodes whose daemon has a watchdog; a restart may change that */
byte bound;               /* the nodes whose watchdog runs; a crash does not stop it */
byte seen_armed[N];       /* the nodes that have one according to i's records, which survive a restart */
#endif

#ifdef ADMIN
byte command[N];          /* the time of the latest command that the node knows */
byte stored_command[N];
byte clock;
byte acknowledged;        /* the time of the latest acknowledged command that was given with quorum */
byte without_quorum;      /* the times of the commands that were given without quorum, as a set */
#endif

hidden byte a, b, c, members, source, longest, table, informed, covered, was_unknown, was_doubted, carried;
hidden byte next_waiting[N], next_recorded[N];

#define MEMBERS(i)      (ring[i] & NODES)
#define ABSENT(i)       (NODES & ~ring[i])
#define IS_EXCLUSIVE(i) (HAS(in_term, i) && !HAS(unknown, i))
#define MAY_GRANT(i)    (IS_EXCLUSIVE(i) && (owner[i] & ~released[i]) == 0)
#define MAY_PASS_ON(i)  (HAS(in_term, i) && owner[i] == BIT(i) && (!HAS(doubted, i) || !RULE(OWN)))
#define ANNOUNCED(i)    MAX(wanted[i], (RULE(RETRACT) -> stored_relied[i] : 0))

#if defined(TWO_NODE) || defined(FENCING)
#define WAIT(i, j, length) UNLEASED
#elif defined(SELF_FENCING)
#define WAIT(i, j, length) (HAS(seen_armed[i], j) -> (length) : UNLEASED)
#else
#define WAIT(i, j, length) (RULE(LEASE) -> (length) : relied[i])
#endif

/* A term in doubt renews no lease. Only a lingering vote depends on that, so the other checks do without. */
#ifdef LINGERING
#define RENEWING (in_term & ~doubted)
#else
#define RENEWING in_term
#endif

#ifdef SELF_FENCING
#define STOPS(i) HAS(bound, i)
#else
#define STOPS(i) true
#endif

/* ------------------------------------------------------------------ the network and the machines */

/* Leases are renewed for as long as a term's ring is intact. Everybody starts counting when it breaks. */
inline break_rings(set) {
    EACH(a, in_term)
        if
        :: ring[a] & (set) ->
            in_term = in_term & ~BIT(a);
            EACH(b, ring[a] & ~BIT(a)) waiting[AT(a, b)] = WAIT(a, b, recorded[AT(a, b)]) END
        :: else
        fi
    END;
    for (a : 0 .. 2) { if :: ring[a] & (set) -> ring[a] = 0 :: else fi }; skip;
#ifdef DURABLE
    writable = writable & in_term
#endif
}

inline form_ring(set) {
    break_rings(set);
    for (a : 0 .. 2) { if :: HAS(set, a) -> ring[a] = set :: else fi }; skip;
#ifdef FOREIGN
    /* A corosync node is a witness only for the nodes with which it has been in every ring since. */
    EACH(a, NODES) if :: HAS(set, a) != HAS(set, 2) -> witnesses[a] = witnesses[a] & ~4 :: else fi END
#endif
}

/* The daemon stops or crashes. The guard keeps the resource until the lease ends. */
inline stop_daemon(i) {
    break_rings(BIT(i));
    running = running & ~BIT(i);
    EACH(a, NODES)
        witnesses[a] = witnesses[a] & ~BIT(i);
        waiting[AT(i, a)] = 0;
        recorded[AT(i, a)] = stored[AT(i, a)]
    END;
    witnesses[i] = 0; owner[i] = 0; proof[i] = 0; released[i] = 0;
    unknown = unknown & ~BIT(i); doubted = doubted & ~BIT(i);
    relied[i] = stored_relied[i];
    if
    :: lease[i] == UNLEASED -> relied[i] = UNLEASED
    :: else -> wanted[i] = LEASED(wanted[i]); relied[i] = MIN(relied[i], wanted[i])
    fi;
#ifdef DURABLE
    continuous = continuous & ~BIT(i); leaving = leaving & ~BIT(i);
#endif
#ifdef ADMIN
    command[i] = stored_command[i];
#endif
}

inline power_off(i) {
    holds = holds & ~BIT(i); lease[i] = 0; paused = paused & ~BIT(i);
    stop_daemon(i)
}

inline lose_disk(i) {
    EACH(a, NODES) stored[AT(i, a)] = SHORT END;
    stored_relied[i] = (RULE(UNCONFIRMED) -> SHORT : LEASED(wanted[i])); new_disk = BIT(i);
#ifdef DURABLE
    view[i] = 0; newest = newest & ~BIT(i); has_data = has_data & ~BIT(i);
#endif
#ifdef ADMIN
    stored_command[i] = 0;
    /* No rule can save a command whose only copy is destroyed. */
    longest = 0;
    EACH(a, NODES) longest = MAX(longest, stored_command[a]) END;
    acknowledged = MIN(acknowledged, longest);
#endif
    power_off(i)
}

inline tick() {
#ifdef LINGERING
    break_rings(overdue); overdue = lingering; lingering = 0;
#endif
    EACH(a, NODES)
#ifndef TWO_NODE
        if
        :: !HAS(RENEWING | paused, a) && lease[a] > 0 && lease[a] != UNLEASED ->
            lease[a]--;
            if :: lease[a] == 0 && STOPS(a) -> holds = holds & ~BIT(a) :: else fi
        :: else
        fi;
#endif
        EACH(b, NODES)
            if :: waiting[AT(a, b)] > 0 && waiting[AT(a, b)] != UNLEASED -> waiting[AT(a, b)]-- :: else fi
        END
    END
}

/* ------------------------------------------------------------------ the ledger */

/* The members of node i's ring exchange their ledgers and begin a term. */
inline begin_term(i) {
    members = MEMBERS(i); informed = 0; covered = 0; source = i;
    EACH(a, members)
        b = witnesses[a] & (ring[i] | DEVICE_VOTE);
        if
        :: b && !covered && (COVERS(b) || (b & NODES) == NODES) -> informed = 1; covered = 1; source = a
        :: else ->
            /* Any other term had to wait for this node's lease, and that lease has not expired. */
            if
            :: b && !informed && (!DEVICE_VOTE || !RULE(TURNS)) &&
               ((lease[a] > 0 && !COVERS(IN_RINGS & ~b)) || !RULE(INFORMED)) ->
                informed = 1; source = a
            :: else
            fi
        fi
    END;
    covered = covered || (informed && !RULE(EXCLUSIVE));
    carried = (informed || !RULE(PROOF) -> released[source] & ~members : 0);
#ifdef SELF_FENCING
    c = (informed || !RULE(WATCHDOG) -> seen_armed[source] & ~members : 0) | armed & members;
    EACH(a, members) seen_armed[a] = c END;
    bound = bound & (~members | holds) | armed & members;
#endif

    c = (NODES & ~members) | (new_disk & members);
    EACH(b, NODES)
        longest = 0;
        EACH(a, members)
            if :: !informed || a == source -> longest = MAX(longest, recorded[AT(a, b)]) :: else fi
        END;
        /*
         * The code withdraws this assumption once the members other than the new disk meet every cover. With
         * three voters that takes node b itself, whose own record then replaces the assumption.
         */
        if
        :: RULE(NEW_DISK) && !informed && (new_disk & members) && (COVERS(c) || c == NODES) -> longest = UNLEASED
        :: else
        fi;
        next_recorded[b] = (HAS(members, b) -> ANNOUNCED(b) : longest);
        /* If the witnesses cover, no absent node has had its lease renewed since the last term. */
        next_waiting[b] = (HAS(members | carried, b) -> 0 :
                           (covered -> waiting[AT(source, b)] : WAIT(source, b, longest)));
#ifdef LINGERING
        if :: RULE(OVERLAP) && !covered && next_waiting[b] == SHORT -> next_waiting[b]++ :: else fi
#endif
    END;

    was_unknown = (!covered || HAS(unknown, source)) && (members | carried) != NODES;
    was_doubted = was_unknown && (!informed || HAS(doubted, source));
    /* A member whose lease has expired stays in the table until its client gives the resource back. */
    table = (informed -> owner[source] & ~members & ~carried : 0);
    EACH(a, members) table = table | owner[a] & BIT(a) END;
    table = (holds & members -> holds & members : table);
#ifdef DURABLE
    continuous = continuous & ~members | (informed -> continuous & members & witnesses[source] : 0);
#endif
#ifdef ADMIN
    longest = 0;
    EACH(a, members) longest = MAX(longest, command[a]) END;
    EACH(a, members) command[a] = longest END;
#endif
    EACH(a, NODES & ~members) witnesses[a] = witnesses[a] & ~(ring[i] | DEVICE_VOTE) END;
    c = (informed -> witnesses[source] : 0);
    EACH(a, members)
        EACH(b, NODES) waiting[AT(a, b)] = next_waiting[b]; recorded[AT(a, b)] = next_recorded[b] END;
        witnesses[a] = ring[i] | DEVICE_VOTE; owner[a] = table; released[a] = carried;
        proof[a] = (RULE(PROOF) -> (HAS(c, a) -> proof[a] & ~members : 0) : proof[a])
    END;
    unknown = (was_unknown -> unknown | members : unknown & ~members);
    doubted = (was_doubted -> doubted | members : doubted & ~members);
    in_term = in_term | members;
    EACH(a, members & RENEWING) lease[a] = relied[a] END
}

/* Node j's lease is over or it is off, so whatever it held is free. */
inline release(i, j) {
    EACH(a, MEMBERS(i))
        released[a] = released[a] | BIT(j); waiting[AT(a, j)] = 0; owner[a] = owner[a] & ~BIT(j);
        if
        :: (released[a] | ring[a]) & NODES ^ NODES
        :: else -> unknown = unknown & ~BIT(a); doubted = doubted & ~BIT(a); lease[a] = relied[a]
        fi
    END
}

/* A fence or an operator has confirmed that node j is off. Its recorded lease stays: only j can lower it. */
inline confirm_off(i, j) {
    proof[i] = proof[i] & ~BIT(j);
    release(i, j)
}

/* Node i stops everything, sends its leave message and exits. */
inline leave(i) {
    members = MEMBERS(i) & ~BIT(i);
    power_off(i);
    EACH(a, members)
        released[a] = released[a] | BIT(i); waiting[AT(a, i)] = 0; owner[a] = owner[a] & ~BIT(i)
    END
}

/* Node i tells the members on which lease it may rely. */
inline announce_lease(i) {
    EACH(a, MEMBERS(i)) recorded[AT(a, i)] = ANNOUNCED(i) END
}

inline store(i) {
    EACH(a, NODES) stored[AT(i, a)] = recorded[AT(i, a)] END;
    stored_relied[i] = LEASED(relied[i]);
    /* An empty disk counts again once it has the ledger of a term. */
    new_disk = new_disk & ~(BIT(i) & in_term);
#ifdef ADMIN
    stored_command[i] = command[i];
#endif
}

/* Node i relies on the lease that it wants once enough disks have recorded it. */
inline extend_lease(i) {
    c = 0;
    EACH(a, MEMBERS(i) & ~new_disk)
        if :: MIN(stored[AT(a, i)], recorded[AT(a, i)]) >= wanted[i] -> c = c | BIT(a) :: else fi
    END;
    if
    :: COVERS(c) || c == NODES || (!RULE(COVER) && c == MEMBERS(i)) -> relied[i] = wanted[i]; lease[i] = wanted[i]
    :: else
    fi
}

/* ------------------------------------------------------------------ the services that ask the ledger */

inline grant(i) {
    EACH(a, MEMBERS(i)) owner[a] = BIT(i) END;
    holds = holds | BIT(i);
    assert(COUNT(holds) == 1)  /* Invariant: one holder. */
}

inline give_back(i) {
    holds = holds & ~BIT(i);
    EACH(a, MEMBERS(i)) owner[a] = owner[a] & ~BIT(i) END
}

#ifdef DURABLE
#define IS_CURRENT(i) (HAS(continuous, i) && !(RULE(LEAVE) && HAS(leaving, i)))

/* Durable state sends its leave message at once, while the node's services may take long to stop. */
inline on_leaving(i) {
    leaving = leaving | BIT(i);
    EACH(a, MEMBERS(i) & ~BIT(i)) released[a] = released[a] | BIT(i) END
}

/* The view change of aisexec/services/durable, as one step. */
inline resume(i) {
    c = 0; source = N;
    EACH(a, MEMBERS(i))
        if
        :: view[a] -> c = c | BIT(a); source = (source == N || HAS(newest, a) -> a : source)
        :: else
        fi
    END;
    if
    :: source < N && ((view[source] & ~c) == 0 || COVERS(c) || (IS_CURRENT(source) && IS_EXCLUSIVE(i))) ->
        assert(HAS(has_data, source));  /* Invariant: no acknowledged change is lost. */
        EACH(a, MEMBERS(i)) view[a] = MEMBERS(i) END;
        newest = MEMBERS(i); has_data = has_data | newest; continuous = continuous | newest; writable = writable | newest
    :: else
    fi
}

inline write(i) {
    assert(HAS(has_data, i));
    has_data = MEMBERS(i)
}
#endif

#ifdef ADMIN
inline submit_command(i) {
    clock++;
    EACH(a, MEMBERS(i) | BIT(i)) command[a] = clock END;
    if :: !HAS(in_term, i) -> without_quorum = without_quorum | BIT(clock) :: else fi
}

inline acknowledge_command(i) {
    c = 1;
    EACH(a, MEMBERS(i)) c = c && (stored_command[a] >= command[i] || !RULE(PERSIST)) END;
    if
    :: c && !HAS(without_quorum, command[i]) -> acknowledged = MAX(acknowledged, command[i])
    :: else
    fi
}
#endif

/* ------------------------------------------------------------------ liveness */

/* The faults stop and these voters form a ring. After a bounded time, the cluster must work again. */
inline heal(set, i) {
    EACH(source, NODES & ~(set)) power_off(source) END;
    running = running | (set) & NODES; paused = 0; lingering = 0; overdue = 0;
    form_ring(set); begin_term(i); tick(); tick();
    EACH(source, ABSENT(i) & ~released[i])
        /* Only an unleased node needs a fence or an operator. */
        assert(waiting[AT(i, source)] == 0 || waiting[AT(i, source)] == UNLEASED);
        confirm_off(i, source)
    END;
    assert(MAY_GRANT(i) || (owner[i] & ring[i]));
    if
    :: ABSENT(i) == 0 ->
#ifdef DURABLE
        /* A node without a view may have lost the only copy, so an operator may have to decide. */
        resume(i); assert(HAS(writable, i) || !view[0] || !view[1] || !view[N - 1]);
#endif
#ifdef ADMIN
        /* Invariant: a command that was given with quorum survives, unless a later such command replaces it. */
        assert(command[i] >= acknowledged && !(acknowledged && HAS(without_quorum, command[i])));
#endif
        skip
    :: else
    fi
}

/* All checks of liveness end in the same state, so that they do not add to the number of states. */
inline forget_all() {
#ifdef SELF_FENCING
    armed = 0; bound = 0; EACH(a, NODES) seen_armed[a] = 0 END;
#endif
    EACH(a, NODES)
        ring[a] = 0; lease[a] = 0; witnesses[a] = 0; released[a] = 0; owner[a] = 0; proof[a] = 0;
        wanted[a] = 0; relied[a] = 0; stored_relied[a] = 0;
        EACH(b, NODES) waiting[AT(a, b)] = 0; recorded[AT(a, b)] = 0; stored[AT(a, b)] = 0 END
    END
}

/* ------------------------------------------------------------------ all behaviours */

#ifdef FAULTS
#define MAY_FAIL (faults < FAULTS)
#define FAIL     faults++
#else
#define MAY_FAIL true
#define FAIL     skip
#endif

#define AWAKE(set) (((set) & NODES & ~(running & ~paused)) == 0 && ((set) & ~IN_RINGS) == 0)

/* The device votes for one partition at a time. A ring that notices the loss of the vote ends its term. */
#if defined(LINGERING)
#define TAKE_VOTE(set) lingering = in_term & ~(set); overdue = overdue & ~(set)
#elif defined(DEVICE)
#define TAKE_VOTE(set) break_rings(in_term)
#else
#define TAKE_VOTE(set) skip
#endif

#define HAS_QUORUM(set) (((set) & NODES) && COUNT(set) + COUNT(VOTERS & ~IN_RINGS) >= NEEDED)
#define FIRST(set)      (HAS(set, 0) -> 0 : 1)

/* A ring without quorum does nothing, so forming one only breaks the rings of its members. */
#define RING(set) \
    :: d_step { AWAKE(set) && HAS_QUORUM(set) -> form_ring(set); TAKE_VOTE(set); begin_term(FIRST(set)) } \
    :: d_step { AWAKE(set) && COUNT(set) == 1 -> form_ring(set); break_rings(set) } \
    :: d_step { ((set) & ~IN_RINGS) == 0 && HAS_QUORUM(set) -> heal(set, FIRST(set)); forget_all() }; break

/* One fence operation at a time is enough, and keeps the number of states small. */
#define NO_PROOFS (proof[0] + proof[1] + proof[N - 1] == 0)

#define PAIR(i, j) \
    :: d_step { HAS(in_term, i) && HAS(ABSENT(i) & ~released[i], j) && waiting[AT(i, j)] == 0 -> release(i, j) } \
    :: d_step { HAS(in_term, i) && HAS(ABSENT(i) & ~released[i], j) && NO_PROOFS -> \
                power_off(j); proof[i] = proof[i] | BIT(j) } \
    :: d_step { HAS(in_term, i) && HAS(ABSENT(i) & proof[i], j) -> confirm_off(i, j) }

#ifdef HOLDER
#define SERVICE(i) \
    :: d_step { MAY_GRANT(i) || MAY_PASS_ON(i) -> grant(i) } \
    :: d_step { HAS(in_term & owner[i], i) -> give_back(i) }
#elif defined(DURABLE)
#define SERVICE(i) \
    :: d_step { HAS(in_term & ~writable, i) -> resume(i) } \
    :: d_step { MAY_FAIL && HAS(in_term & ~leaving, i) -> FAIL; on_leaving(i) } \
    :: d_step { HAS(writable, i) -> write(i) }
#else
#define SERVICE(i) \
    :: d_step { clock < 2 && HAS(running, i) && (HAS(in_term, i) || !RULE(QUORUM)) -> submit_command(i) } \
    :: d_step { HAS(in_term, i) -> acknowledge_command(i) }
#endif

#ifdef FENCING
#define PAUSE(i) \
    :: d_step { MAY_FAIL && HAS(running & ~paused, i) -> FAIL; break_rings(BIT(i)); paused = paused | BIT(i) } \
    :: d_step { HAS(paused, i) -> paused = paused & ~BIT(i) }
#else
#define PAUSE(i)
#endif

/* A daemon starts with or without a watchdog. A member that cannot stop is fenced before its ring breaks. */
#ifdef SELF_FENCING
#define SELF_FENCE(i) \
    :: d_step { !HAS(running, i) -> armed = armed ^ BIT(i) } \
    :: d_step { HAS(in_term, i) && HAS(MEMBERS(i), 1 - i) && NO_PROOFS -> power_off(1 - i); proof[i] = BIT(1 - i) }
#else
#define SELF_FENCE(i)
#endif

#define NODE(i) \
    :: d_step { !HAS(running, i) -> running = running | BIT(i) } \
    :: d_step { MAY_FAIL && HAS(running & ~paused, i) -> FAIL; stop_daemon(i) } \
    :: d_step { MAY_FAIL -> FAIL; power_off(i) } \
    :: d_step { MAY_FAIL && (new_disk & ~BIT(i)) == 0 -> FAIL; lose_disk(i) } \
    :: d_step { MAY_FAIL && HAS(in_term, i) -> FAIL; leave(i) } \
    :: d_step { HAS(running & ~paused, i) -> store(i) } \
    :: d_step { !RULE(BREAK) && HAS(lingering | overdue, i) && HAS(in_term, i) -> \
                overdue = overdue & ~ring[i]; lingering = in_term & ~ring[i] & ~overdue } \
    :: d_step { witnesses[i] & DEVICE_VOTE -> witnesses[i] = witnesses[i] & ~DEVICE_VOTE } \
    PAUSE(i) SELF_FENCE(i) SERVICE(i)

/* An operator changes node i's timeouts, or switches maintenance on or off. Giving up takes effect at once. */
#define WANT(i, length) \
    :: d_step { HAS(in_term, i) && wanted[i] != length -> \
                wanted[i] = length; relied[i] = MIN(relied[i], length); lease[i] = relied[i] }

#define PRIVILEGES(i) \
    WANT(i, SHORT) WANT(i, PRIVILEGE) \
    :: d_step { HAS(in_term, i) -> announce_lease(i) } \
    :: d_step { HAS(in_term, i) && relied[i] < wanted[i] -> extend_lease(i) }

active proctype cluster() {
    d_step {
        EACH(a, NODES)
            wanted[a] = SHORT; relied[a] = SHORT; stored_relied[a] = SHORT;
#ifdef DURABLE
            view[a] = NODES;
#endif
            EACH(b, NODES) recorded[AT(a, b)] = SHORT; stored[AT(a, b)] = SHORT END
        END;
        skip
    }
    do
    :: d_step { tick(); skip }
    RING(1) RING(2) RING(3) RING(4) RING(5) RING(6) RING(7)
    NODE(0) NODE(1) PAIR(0, 1) PAIR(1, 0)
#if N == 3
    NODE(2) PAIR(0, 2) PAIR(1, 2) PAIR(2, 0) PAIR(2, 1)
#endif
#ifdef PRIVILEGE
    /* By symmetry, it is enough that one node changes its lease. */
    PRIVILEGES(0)
#endif
    od
}
