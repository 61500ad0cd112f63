/*
 * A model of nodes that run corosync for a while. tests/model/ledger.pml has no such change.
 *
 * A reverted node votes, but neither reads nor writes its ledger file. It finds the file again when it returns.
 * There are three nodes, of which node 0 changes its lease. Every term is blind, and a write is one step.
 *
 * Invariant: a term without node 0 waits for the lease on which that node relies, or needs proof.
 * Assumptions: a node is reverted only if it is the first and all nodes have seen it with a ledger, or while all
 * nodes are members and the lease has not grown since any other node was reverted. Of several reverted nodes,
 * one that has had a ledger returns only while all nodes are members.
 *
 * Option: -DWITHOUT=RULE removes that rule.
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(n) (WITHOUT != n)

#define KEEP     1 /* The lease of a reverted node stays on record. */
#define REVERTED 2 /* A member that may have had a ledger and sends no hello counts as a new disk. */
#define MIGRATION 3 /* Disks that do not cover confirm no lease while a node runs corosync. */

#define SHORT    1
#define LONG     2
#define UNLEASED 3

#define BIT(i)      (1 << (i))
#define HAS(set, i) (((set) >> (i)) & 1)
#define MAX(a, b)   ((a) > (b) -> (a) : (b))
#define MIN(a, b)   ((a) < (b) -> (a) : (b))
#define EACH(i, set) for (i : 0 .. 2) { if :: !HAS(set, i) :: else ->
#define END          fi }; skip

byte reverted;
byte wanted = SHORT, relied = SHORT;
byte recorded[3] = SHORT;  /* each disk's record of node 0 */
byte had_ledger[3];        /* the nodes that have a ledger according to each disk; 0 if it has had no term */

hidden byte a, longest, known;

inline begin_term(ring) {
    longest = 0; known = 0;
    EACH(a, ring & ~reverted) longest = MAX(longest, recorded[a]); known = known | had_ledger[a] END;
    if
    :: HAS(ring & ~reverted, 0) ->
        longest = wanted;
        if :: (ring & ~reverted & 6) || (!RULE(MIGRATION) && ring == 7) -> relied = wanted :: else fi
    :: HAS(ring & reverted, 0) -> longest = (RULE(KEEP) -> longest : SHORT)
    :: !(ring & ~reverted)
    :: !HAS(ring, 0) && (ring & ~reverted) ->
        if :: RULE(REVERTED) && ((known -> known : 7) & reverted & ring) -> longest = UNLEASED :: else fi;
        assert(longest >= relied || HAS(reverted, 0))
    fi;
    EACH(a, ring & ~reverted) recorded[a] = longest; had_ledger[a] = (known | ring) & ~(ring & reverted) END
}

#define IS_CURRENT(i) (!HAS(reverted, i) || recorded[i] >= wanted || !had_ledger[i])

#define REVERT(i) \
    :: d_step { !reverted && HAS(had_ledger[0] & had_ledger[1] & had_ledger[2], i) -> reverted = BIT(i) } \
    :: d_step { !HAS(reverted, i) && IS_CURRENT(0) && IS_CURRENT(1) && IS_CURRENT(2) -> \
                begin_term(7); reverted = reverted | BIT(i) } \
    :: d_step { reverted == BIT(i) || !had_ledger[i] -> reverted = reverted & ~BIT(i) } \
    :: d_step { reverted = reverted & ~BIT(i); begin_term(7) }

active proctype cluster() {
    if
    :: d_step { had_ledger[0] = 7; had_ledger[1] = 7; had_ledger[2] = 7 }
    :: d_step { had_ledger[0] = 3; had_ledger[1] = 3; reverted = 4 }  /* Node 2 has always run corosync. */
    fi;
    do
    :: d_step { begin_term(3) }
    :: d_step { begin_term(5) }
    :: d_step { begin_term(6) }
    :: d_step { begin_term(7) }
    :: d_step { !HAS(reverted, 0) -> wanted = SHORT + LONG - wanted; relied = MIN(relied, wanted) }
    REVERT(0) REVERT(1) REVERT(2)
    od
}
