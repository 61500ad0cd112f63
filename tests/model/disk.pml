/*
 * A model of the ledger file, which tests/model/ledger.pml treats as written in one step.
 *
 * A write first reaches the page cache and then the disk. A restarted daemon reads the cache, and a power cut
 * leaves the disk. `LedgerDisk` in aisexec/services/ledger/leases.py has the actions under the same names.
 *
 * The file holds one lease. The invariants are what the rules COVER and RETRACT of tests/model/ledger.pml assume:
 *  - What a daemon acknowledges as stored is on the disk.
 *  - No restart brings back a longer lease than the daemon has last announced.
 *  - A restarted daemon knows the lease that the guard may still be enforcing.
 *
 * Option: -DWITHOUT=RULE removes that rule.
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(n) (WITHOUT != n)

#define RESYNC  1 /* A starting daemon syncs the state directory before it reads from it. */
#define PENDING 2 /* Until the last write is synced, a node announces the longest lease of all unsynced writes. */
#define STORED  3 /* A node uses a longer lease only once its own file says that it relies on it. */

#define SHORT 1
#define LONG  2
#define MAX(a, b) ((a) > (b) -> (a) : (b))

byte disk = SHORT, cache = SHORT;
byte writing;                          /* what the writer thread has taken and not yet synced; 0 if nothing */
byte queued;                           /* the newest write that it has not taken yet */
byte stored = SHORT, written = SHORT;  /* what the daemon knows to be on the disk, and what it wrote last */
byte unsynced;                         /* the longest lease that it has written since then */
byte announced = SHORT;
byte guard = SHORT;                    /* the lease that the guard enforces; it outlives the daemon */

#define IS_SYNCED   (!queued && !writing)
#define MAY_RELY_ON MAX(stored, (RULE(PENDING) -> unsynced : written))

inline store(lease) {
    written = lease; queued = lease; unsynced = MAX(unsynced, lease);
    announced = MAY_RELY_ON
}

inline load() {
    if :: RULE(RESYNC) -> disk = cache :: else fi;
    assert(cache <= announced && guard <= cache);
    writing = 0; queued = 0; unsynced = 0; stored = cache; written = cache;
    announced = MAY_RELY_ON
}

active proctype node() {
    do
    :: d_step { written != SHORT && guard == SHORT -> store(SHORT) }
    :: d_step { written != LONG -> store(LONG) }
    :: d_step { written == LONG && (!RULE(STORED) || (IS_SYNCED && stored == LONG)) -> guard = LONG }
    :: d_step { guard = SHORT }  /* A lease that was given up expires. */
    :: d_step { queued && !writing -> writing = queued; queued = 0 }
    :: d_step { writing -> cache = writing }
    :: d_step { writing && cache == writing -> disk = cache; writing = 0 }
    :: d_step { disk = cache }  /* The kernel writes back at any time. */
    :: d_step { IS_SYNCED -> stored = written; unsynced = 0; announced = MAY_RELY_ON; assert(disk == stored) }
    :: d_step { load() }                               /* The daemon restarts. */
    :: d_step { cache = disk; guard = SHORT; load() }  /* The power fails, and the node boots. */
    od
}
