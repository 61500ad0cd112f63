/*
 * A model of the record of replicas (aisexec/services/failover/amf/replica/__init__.py).
 *
 * One ring acts at a time, and the other nodes are off, as the ledger ensures. Two nodes have quorum alone, and
 * three need a majority. A disk may take any time to store a version, and a node may lose power at any step. The
 * scheduler chooses any current replica. The model asks whether a promotion begins without an acknowledged write.
 *
 * As in the manual, a running standby has the primary's writes, and a primary may outrun one that it has just
 * lost until the record has changed. A demoted primary receives nothing until it has become a standby. A replica
 * accepts writes from the beginning of its promote action, but those of a failed action are not promised.
 *
 * The model leaves out partitions, lost and bad disks, forced promotions, PAF's refusal, and the choice among
 * current replicas.
 *
 * Options:  -DN=2 or 3
 *           -DLOSSES=n (the number of power losses), -DCHOICES=n (the number of times that a primary is chosen)
 *           -DGOES_BACK=0 (no node restores a replica after its failed promotion, as in release 1.11.0)
 *           -DDOWNGRADES=1 (a node may stop restoring replicas, and begin again, at any step)
 *           -DSTRICT=1 (promise the writes of a failed promote action, too)
 *           -DWITNESS=1 (fail when a restored replica is promoted, to show that this happens)
 *           -DWITHOUT=RULE (remove that rule)
 */

#ifndef WITHOUT
#define WITHOUT 0
#endif
#ifndef GOES_BACK
#define GOES_BACK 1
#endif
#ifndef DOWNGRADES
#define DOWNGRADES 0
#endif
#ifndef STRICT
#define STRICT 0
#endif
#ifndef WITNESS
#define WITNESS 0
#endif
#define RULE(n) (WITHOUT != n)

#define COMMIT 1     /* A promotion waits until its version is committed. */
#define CERTAIN 2    /* A ring that may have missed a version promotes nothing. */
#define DROP 3       /* The demoted primary is not current while the promote action runs. */
#define CONTENDER 4  /* A restored node is a contender before it is current. */
#define SUCCESS 5    /* A successful promote action ends the handover. */
#define REBOOT 6     /* A power loss ends the handover, because the action may have succeeded. */
#define RELEASE 7    /* A daemon of release 1.11.0 ends the handover, because it promotes without noting it. */
#define EPOCH 8      /* A version before a promotion begins an epoch, also on the last primary's node. */

#define ALL ((1 << N) - 1)
#define NOBODY N
#define EPOCH_SIZE 32
#define BIT(i)          (1 << (i))
#define HAS(set, i)     (((set) >> (i)) & 1)
#define IS_MAJORITY(set) (((set) & ((set) - 1)) != 0)
#define HAS_QUORUM      (N == 2 && ring || IS_MAJORITY(ring))
#define STORED \
    (ring & ((disk[0].version >= table.version) | (disk[1].version >= table.version) << 1 \
             | (disk[N - 1].version >= table.version) << (N - 1)))
#define IS_COMMITTED(i) (HAS(STORED, i) && (STORED == ring || N == 3 && IS_MAJORITY(STORED)))

typedef Record { short version; byte primary, current, contenders }
mtype = { WAITING, PROMOTING, FAILED, PRIMARY }

Record table, disk[N];
byte ring = ALL;
bit is_certain = 1;
byte chosen = 0;            /* the node that may be active */
mtype stage = PRIMARY;
byte standbys = ALL & ~1;
byte followed = ALL & ~1;   /* the nodes that have been standbys beside this primary */
byte kept[N];               /* the nodes that were current when this node began to take over */
byte old_release = (GOES_BACK -> 0 : ALL);
byte complete = ALL;        /* the nodes that have all promised writes */
byte complete_before;       /* the same before the running promote action */
byte restored;              /* only for WITNESS */
byte losses, choices;

hidden byte wanted, is_promotion, next_current, next_contenders, k;

inline copy(to, from) {
    to.version = from.version; to.primary = from.primary; to.current = from.current; to.contenders = from.contenders
}

/* `ReplicaRecord.advanced` and `before_promotion`. */
inline advance(record, i) {
    next_current = table.contenders & wanted | BIT(i);
    next_contenders = table.current | wanted;
    is_promotion = table.primary != i || RULE(EPOCH) && chosen == i && stage == WAITING;
    next_contenders = next_contenders | (is_promotion && table.primary == i && table.version % EPOCH_SIZE -> table.contenders : 0);
    record.version = (is_promotion -> (table.version / EPOCH_SIZE + 1) * EPOCH_SIZE : table.version + 1);
    record.primary = i; record.current = next_current; record.contenders = next_contenders
}

/* `ReplicaKeeper._followers`. A stale standby joins only once it has a primary to copy from. */
#define FOLLOWERS(i) \
    (BIT(i) | standbys & (stage == PRIMARY -> ALL : table.current) | (RULE(DROP) || stage == PRIMARY -> 0 : kept[i] & ring))
#define IS_RECORDED(i) (table.primary == i && table.current == FOLLOWERS(i) && table.contenders == FOLLOWERS(i))
#define MAY_WRITE_RECORD(i) (HAS(ring, i) && HAS_QUORUM && is_certain && IS_COMMITTED(i))
#define MAY_ADVANCE(i) (chosen == i && MAY_WRITE_RECORD(i) && HAS(table.current, i) && !IS_RECORDED(i))
#define MAY_RESTORE(i) (chosen == NOBODY && table.primary == i && MAY_WRITE_RECORD(i) && kept[i] & ring & ~table.current)

/* After the last power loss, a slow disk only delays the others, so the search need not try it. */
inline deliver() {
    for (k : 0 .. N - 1) {
        kept[k] = (table.primary == k -> kept[k] : 0);
        if
        :: losses == LOSSES && HAS(ring, k) && disk[k].version < table.version -> copy(disk[k], table)
        :: else
        fi
    };
    skip
}

inline keep(i) {
    if
    :: stage == WAITING && !HAS(old_release, i) -> kept[i] = (table.primary == i -> kept[i] : 0) | table.current
    :: else
    fi
}

inline record_followers(record, i) {
    keep(i); wanted = FOLLOWERS(i); advance(record, i)
}

inline restore(record, i) {
    wanted = table.current | kept[i] & ring;
    restored = (WITNESS -> restored | wanted & ~table.current : 0);
    advance(record, i);
    if
    :: !RULE(CONTENDER) -> record.current = wanted
    :: else
    fi
}

/* The chosen node is confirmed to be demoted or stopped, or has been released. */
inline release() {
    chosen = NOBODY; stage = WAITING; followed = 0; complete_before = 0
}

inline power_loss(i) {
    losses++; ring = ring & ~BIT(i); standbys = standbys & ring;
    kept[i] = (RULE(REBOOT) -> 0 : kept[i]);
    if
    :: !HAS_QUORUM && stage == PROMOTING && chosen != i -> kept[chosen] = 0  /* its guard interrupts the action */
    :: else
    fi;
    if
    :: !HAS_QUORUM -> is_certain = 0; standbys = 0; release()
    :: HAS_QUORUM && chosen == i -> release()
    :: else
    fi;
    if
    :: !ring -> table.version = 0; table.primary = 0; table.current = 0; table.contenders = 0
    :: else
    fi
}

inline boot(i) {
    ring = ring | BIT(i);
    if
    :: disk[i].version > table.version -> copy(table, disk[i])
    :: else
    fi
}

inline begin_promotion(i) {
    assert(HAS(complete, i));  /* Invariant: a promoted replica has all promised writes. */
    assert(!HAS(restored, i));
    stage = PROMOTING; followed = standbys; complete_before = complete;
    complete = BIT(i) | standbys & complete
}

/* A version that is sent just before a power loss may reach only its author's disk. */
#define NODE(i) \
    :: d_step { HAS(ring, i) && disk[i].version < table.version -> copy(disk[i], table) } \
    :: d_step { HAS(ring, i) && losses < LOSSES -> power_loss(i) } \
    :: d_step { !HAS(ring, i) -> boot(i); deliver() } \
    :: d_step { HAS(ring & ~standbys, i) && chosen != i && HAS_QUORUM -> \
                standbys = standbys | BIT(i); followed = followed | (stage == WAITING -> 0 : BIT(i)); \
                complete = complete | (stage == PRIMARY -> BIT(i) : 0); restored = (stage == PRIMARY -> 0 : restored) } \
    :: d_step { chosen == NOBODY && choices < CHOICES && HAS_QUORUM && is_certain && HAS(standbys & table.current, i) -> \
                choices++; chosen = i; standbys = standbys & ~BIT(i) } \
    :: d_step { MAY_ADVANCE(i) -> record_followers(table, i); deliver() } \
    :: d_step { MAY_ADVANCE(i) && losses < LOSSES -> record_followers(disk[i], i); power_loss(i) } \
    :: d_step { MAY_RESTORE(i) -> restore(table, i); deliver() } \
    :: d_step { MAY_RESTORE(i) && losses < LOSSES -> restore(disk[i], i); power_loss(i) } \
    :: d_step { chosen == i && stage == WAITING && IS_RECORDED(i) && (IS_COMMITTED(i) || !RULE(COMMIT)) -> begin_promotion(i) } \
    :: d_step { chosen == i && stage == PRIMARY && IS_COMMITTED(i) && !(followed & ~standbys & table.current) -> \
                complete = BIT(i) | standbys } \
    :: d_step { DOWNGRADES && HAS(ring, i) -> old_release = old_release ^ BIT(i); kept[i] = (RULE(RELEASE) -> 0 : kept[i]) }

active proctype cluster() {
    d_step {
        table.version = 1; table.current = ALL; table.contenders = ALL;
        for (k : 0 .. N - 1) { copy(disk[k], table) }
    }
    do
    NODE(0) NODE(1)
#if N == 3
    NODE(2)
#endif
    /* `ReplicaKeeper._is_certain`. A majority of three shares a node with every quorum. */
    :: d_step { !is_certain && HAS_QUORUM && (N == 3 || !(table.contenders & ~ring) || !RULE(CERTAIN)) -> is_certain = 1 }
    :: d_step { stage == PROMOTING ->
                stage = PRIMARY; complete = complete | standbys; complete_before = 0;
                kept[chosen] = (RULE(SUCCESS) && !HAS(old_release, chosen) -> 0 : kept[chosen]) }
    :: d_step { stage == PROMOTING -> stage = FAILED; complete = (STRICT -> complete : complete_before) }
    /* A demotion, a crash of the primary, the stop after a failed promotion, or a promotion that is given up. */
    :: d_step { chosen != NOBODY && stage != PROMOTING -> release() }
    od
}
