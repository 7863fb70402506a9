/*
 * One partition whose records are committed when a majority of the disks has them. README.md explains the rules and the
 * bounds.
 *
 * A step is atomic, and any enabled step may come next. A broker that is down or cut off takes no steps for a while.
 * Each option that begins with WITHOUT_ drops one rule, to show that records are lost without it.
 */

#ifndef WRITES
#define WRITES 2 /* in all; at most 3 */
#endif
#ifndef MIN_ISR
#define MIN_ISR 2
#endif
#ifndef LOST_DISKS
#define LOST_DISKS 1
#endif
#ifndef TARGET
#define TARGET FIRST /* the replicas after a reassignment */
#endif

/* A set of brokers has a bit for each. */
#define FIRST 7
#if TARGET > FIRST
#define BROKERS 4
#else
#define BROKERS 3
#endif
#define NOBODY 7
#define ONLY(b) (1 << (b))
#define HAS(set, b) (((set) >> (b)) & 1)
#define COUNT(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3))
#define MAJORITY(set) (COUNT(set) / 2 + 1)
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define MIN(a, b) ((a) < (b) -> (a) : (b))

/* A log has two bits for each record, the first one lowest. They are the epoch in which the record was written. */
#define END(log) (((log) > 0) + ((log) > 3) + ((log) > 15))
#define UP_TO(log, end) ((log) & ((1 << 2 * (end)) - 1))
#define LAST_EPOCH(log) ((log) > 15 -> (log) >> 4 : ((log) > 3 -> (log) >> 2 : (log)))
#define EXTENDS(log, start) (UP_TO(log, END(start)) == (start))
#define RANK(log) (4 * LAST_EPOCH(log) + END(log))

/* What a replica's disk says about it. The last two last until it has seen itself in the ISR. */
#define SYNCED 0   /* It has on its disk all that it has vouched for. */
#define AHEAD 1    /* It may have vouched for more. */
#define UNSYNCED 2 /* Its process has ended while it was ahead. */
#define NEW_LOG 3

/* The controller's metadata, which are never lost. */
byte replicas = FIRST;
byte isr = FIRST;
byte elr;
byte leader = 0;
bool is_reassigning;
/* The replicas whose logs an election compares. */
byte reported;

typedef Broker {
    byte log;  /* in the page cache */
    byte disk;
    byte state;
    /* Whom it takes for the leader. That may be itself, and may have been replaced. */
    byte follows;

    /* Only who takes itself for the leader has the rest. */
    byte epoch; /* 0 until it has written a record */
    byte known_replicas;
    byte known_isr;
    bool knows_reassignment;
    byte appended_by[BROKERS];
    byte synced_by[BROKERS];
};
Broker broker[BROKERS];
/* Whether the leader has heard of its election. */
bool is_leading = true;
/* Its high watermark, or the start of its epoch if that is higher: its predecessor may have committed so much. */
byte committed_at_most;

/* What producers have been told. */
byte committed;
byte writes, epochs, lost_disks;

hidden byte i, j, end, best, holders, witnesses, is_appended;

#define me broker[id]
#define its_leader broker[me.follows]
#define LEADS(b) (broker[b].follows == (b))
#define FOLLOWS (me.follows != NOBODY && me.follows != id && HAS(its_leader.known_replicas, id))
#define VOUCHES_FOR(it) (it.state == AHEAD -> END(it.log) : END(it.disk))
#define APPENDED_BY(b) (b == id -> VOUCHES_FOR(me) : me.appended_by[b])
#define SYNCED_BY(b) (b == id -> END(me.disk) : me.synced_by[b])
/* Replicas that are being added do not raise the minimum. */
#define ENOUGH(set, of) (COUNT(set) >= MIN(MIN_ISR, COUNT(((of) == (FIRST | TARGET) -> FIRST : (of)))))
#define IS_SHRINKING (COUNT(TARGET) < COUNT(FIRST))
/* The controller accepts a leader's request only if the leader has seen all changes of the partition. */
#define IS_CURRENT(b) (leader == (b) && is_leading && broker[b].known_isr == isr && \
                       broker[b].known_replicas == replicas && broker[b].knows_reassignment == is_reassigning)

/* The rules, with the numbers that they have in README.md. */

/* 1 */
#define MAY_SPARE_A_DISK (me.known_isr == me.known_replicas && !me.knows_reassignment)

/* 2 */
#ifndef WITHOUT_WITNESSES
#define ARE_ENOUGH(set) (COUNT(set) >= NEEDED_WITNESSES)
#else
#define ARE_ENOUGH(set) true
#endif

/* 3 */
#ifndef WITHOUT_IGNORING_NEW_LOGS
#define IS_WITNESS(b) (broker[b].state != NEW_LOG)
#else
#define IS_WITNESS(b) true
#endif

/* 4 */
#ifndef WITHOUT_REMEMBERING_OVER_A_RESTART
#define STATE_AFTER_A_RESTART (me.state == AHEAD -> UNSYNCED : me.state)
#else
#define STATE_AFTER_A_RESTART (me.state == AHEAD -> UNSYNCED : (me.state == UNSYNCED -> SYNCED : me.state))
#endif

/* 5 */
#ifndef WITHOUT_SYNCING_BEFORE_A_REPORT
#define MAY_REPORT(b) (HAS(elr, b) && broker[b].state != NEW_LOG || broker[b].disk == broker[b].log)
#else
#define MAY_REPORT(b) true
#endif

/* 6 */
#ifndef WITHOUT_SYNCING_BEFORE_JOINING
#define JOINS_WITH END(me.disk)
#else
#define JOINS_WITH VOUCHES_FOR(me)
#endif

/* 7 */
#ifndef WITHOUT_WAITING_IN_A_REASSIGNMENT
#define NEEDED_WITNESSES (is_reassigning -> COUNT(replicas) : COUNT(replicas) - MAJORITY(replicas) + 1)
#else
#define NEEDED_WITNESSES (COUNT(replicas) - MAJORITY(replicas) + 1)
#endif

/* 8 */
#ifndef WITHOUT_SYNCING_BEFORE_REPLICAS_GO
#define MAY_SHRINK ((TARGET & ~holders) == 0)
#else
#define MAY_SHRINK true
#endif

/* A new log may have copied a part of any other since. */
#define MAY_REPLACE(b, base) (EXTENDS(broker[b].log, broker[base].log) || broker[base].state == NEW_LOG)

/* The promise: whoever leads has all that was ever committed. */
inline check() {
    assert(leader == NOBODY || EXTENDS(broker[leader].log, committed))
}

inline stop_leading_and_following(b) {
    for (i : 0 .. BROKERS - 1) {
        broker[i].follows = (broker[i].follows == b -> NOBODY : broker[i].follows);
        broker[b].appended_by[i] = 0;
        broker[b].synced_by[i] = 0
    }
    broker[b].follows = NOBODY;
    broker[b].epoch = 0;
    broker[b].known_replicas = 0;
    broker[b].known_isr = 0;
    broker[b].knows_reassignment = false
}

inline read_partition(b) {
    broker[b].known_replicas = replicas;
    broker[b].known_isr = isr;
    broker[b].knows_reassignment = is_reassigning;
    for (i : 0 .. BROKERS - 1) {
        broker[b].appended_by[i] = broker[b].appended_by[i] * HAS(isr, i);
        broker[b].synced_by[i] = broker[b].synced_by[i] * HAS(isr, i)
    }
}

/* The leader goes on until it hears of this. To bound the states, any earlier one has heard of its own replacement by now. */
inline replace_leader(next) {
    for (j : 0 .. BROKERS - 1) {
        if
        :: is_leading && j != leader && LEADS(j) -> stop_leading_and_following(j)
        :: else
        fi
    }
    leader = next;
    is_leading = false;
    committed_at_most = 0
}

/* The worst case for the promise: a leader hears of all progress at once, and never of a loss. */
inline tell_leader() {
    if
    :: FOLLOWS && EXTENDS(its_leader.log, me.log) && HAS(its_leader.known_isr, id) ->
        its_leader.appended_by[id] = MAX(its_leader.appended_by[id], VOUCHES_FOR(me));
        its_leader.synced_by[id] = MAX(its_leader.synced_by[id], END(me.disk))
    :: else
    fi
}

/* The worst case again: a replica stops counting as ahead as soon as it can. */
inline note_sync() {
    me.state = (me.state == AHEAD && me.disk == me.log -> SYNCED : me.state);
    tell_leader()
}

/* As in Kafka, nothing is committed below min.insync.replicas. So who leaves the ISR then stays eligible. */
inline leave_isr() {
    elr = (HAS(isr, id) && !ENOUGH(isr & ~ONLY(id), replicas) -> elr | ONLY(id) : elr);
    isr = isr & ~ONLY(id);
    if
    :: leader == id -> replace_leader(NOBODY)
    :: else
    fi
}

/* A new process registers before it does anything else. */
inline restart() {
    me.state = STATE_AFTER_A_RESTART;
    stop_leading_and_following(id);
    leave_isr();
    check()
}

/* Sets `holders` to the members of the ISR that have `count` records, as far as this leader knows. */
inline find_holders(count, on_disk) {
    holders = 0;
    for (i : 0 .. BROKERS - 1) {
        holders = holders | ((on_disk -> SYNCED_BY(i) : APPENDED_BY(i)) >= count) << i
    }
    holders = holders & me.known_isr
}

inline commit() {
    for (end : 1 .. END(me.log)) {
        find_holders(end, false);
        is_appended = holders == me.known_isr;
        find_holders(end, true);
        if
        :: is_appended && (holders == me.known_isr || MAY_SPARE_A_DISK && COUNT(holders) >= MAJORITY(me.known_replicas)) ->
            committed_at_most = (leader == id && is_leading -> MAX(committed_at_most, end) : committed_at_most);
            /* Two leaders never commit different records at one offset. */
            assert(EXTENDS(committed, UP_TO(me.log, end)) || EXTENDS(me.log, committed));
            committed = (end > END(committed) -> UP_TO(me.log, end) : committed)
        :: else
        fi
    }
    check()
}

/* Sets `best` to the leader that the reports allow on the word of the eligible replica `base`, or to NOBODY. */
inline compare_logs(base) {
    witnesses = 0;
    best = base;
    for (i : 0 .. BROKERS - 1) {
        if
        :: HAS(reported, i) ->
            witnesses = witnesses | IS_WITNESS(i) << i;
            best = (MAY_REPLACE(i, base) && RANK(broker[i].log) > RANK(broker[best].log) -> i : best)
        :: else
        fi
    }
    if
    :: broker[base].state == NEW_LOG -> /* As the last resort, the longest log leads. */
        best = (elr == ONLY(base) && reported == replicas -> best : NOBODY)
    :: else ->
        best = (HAS(reported, base) &&
                (broker[base].state != UNSYNCED || ARE_ENOUGH(witnesses) || reported == replicas) -> best : NOBODY)
    fi
}

inline elect_by_logs() {
    /* A replica reports once it has heard that there is no leader. */
    for (i : 0 .. BROKERS - 1) {
        reported = reported & ~((broker[i].follows != NOBODY || !MAY_REPORT(i)) << i)
    }
    reported = reported & replicas;
    compare_logs(id);
    if
    :: best != NOBODY ->
        /* A replica with a shorter log than the leader's is no longer eligible. */
        for (i : 0 .. BROKERS - 1) {
            elr = elr & ~((HAS(reported, i) && (broker[i].state == NEW_LOG || RANK(broker[i].log) < RANK(broker[best].log))) << i)
        }
        leader = best;
        isr = ONLY(best);
        elr = (ENOUGH(isr, replicas) -> 0 : elr & ~isr);
        check()
    :: else
    fi;
    reported = 0
}

inline end_reassignment() {
    replicas = TARGET;
    isr = isr & TARGET;
    elr = (ENOUGH(isr, replicas) -> 0 : elr & TARGET);
    is_reassigning = false;
    if
    :: !HAS(TARGET, leader) -> replace_leader(NOBODY)
    :: else
    fi
}

proctype node(byte id) {
    do
    /* Failures. Each ends with the start of a new process. */
    :: d_step { /* The process is killed. */
        restart()
    }
    :: d_step { /* The power fails, or a sync. */
        me.log = me.disk;
        restart()
    }
    :: d_step { /* The disk is replaced. */
        lost_disks < LOST_DISKS && HAS(replicas, id) ->
        lost_disks++;
        me.log = 0;
        me.disk = 0;
        me.state = NEW_LOG;
        restart()
    }

    /* Any broker. */
    :: d_step { /* Its disk writes one more record. */
        me.disk != me.log ->
        me.disk = UP_TO(me.log, END(me.disk) + 1);
        note_sync()
    }
    :: d_step { /* It does not wait for its disk. */
        me.disk != me.log && me.state == SYNCED && me.follows != NOBODY ->
        me.state = AHEAD;
        tell_leader()
    }
    :: d_step { /* It reads the metadata. */
        if
        :: leader != id || !is_leading ->
            stop_leading_and_following(id);
            committed_at_most = (leader == id -> END(me.log) : committed_at_most)
        :: else
        fi;
        if
        :: leader == id -> read_partition(id); is_leading = true
        :: else
        fi;
        me.follows = (is_leading && HAS(replicas, id) -> leader : NOBODY);
        me.state = (HAS(isr, id) && me.state > AHEAD -> (me.state == UNSYNCED -> AHEAD : SYNCED) : me.state);
        note_sync()
    }

    /* A leader. Only epochs with records get a number, so there can be any number of elections. */
    :: d_step { /* A producer writes. */
        LEADS(id) && writes < WRITES && (me.epoch > 0 || leader == id && is_leading) ->
        writes++;
        epochs = epochs + (me.epoch == 0);
        me.epoch = (me.epoch == 0 -> epochs : me.epoch);
        me.log = me.log | me.epoch << 2 * END(me.log)
    }
    :: d_step { /* It commits what it can. */
        LEADS(id) && ENOUGH(me.known_isr, me.known_replicas) ->
        commit()
    }
    :: d_step { /* It lets a reassignment end that leaves fewer replicas. */
        IS_CURRENT(id) && is_reassigning && IS_SHRINKING && (TARGET & ~isr) == 0 ->
        end = committed_at_most;
        find_holders(end, true);
        if
        :: MAY_SHRINK -> end_reassignment()
        :: else
        fi
    }

    /* A follower. */
    :: d_step { /* It removes a record that its leader does not have, also from its disk. */
        FOLLOWS && !EXTENDS(its_leader.log, me.log) ->
        me.log = UP_TO(me.log, END(me.log) - 1);
        me.disk = UP_TO(me.disk, END(me.log));
        note_sync()
    }
    :: d_step { /* It copies a record. */
        FOLLOWS && EXTENDS(its_leader.log, me.log) ->
        me.log = UP_TO(its_leader.log, END(me.log) + 1);
        tell_leader()
    }
    :: d_step { /* Its leader takes it into the ISR, on the word of its present process. */
        FOLLOWS && EXTENDS(its_leader.log, me.log) && IS_CURRENT(me.follows) && !HAS(isr, id) &&
        JOINS_WITH >= committed_at_most ->
        its_leader.appended_by[id] = VOUCHES_FOR(me);
        its_leader.synced_by[id] = END(me.disk);
        isr = isr | ONLY(id);
        elr = (ENOUGH(isr, replicas) -> 0 : elr & ~ONLY(id));
        read_partition(me.follows);
        if
        :: is_reassigning && !IS_SHRINKING && (TARGET & ~FIRST & ~isr) == 0 -> end_reassignment()
        :: else
        fi
    }

    /* The controller, about this broker. */
    :: d_step { /* It fences the broker, rightly or not, or the leader finds it too slow. */
        leave_isr()
    }
#ifdef FENCE_TOGETHER
    :: d_step { /* It fences all other brokers in one decision. */
        elr = (ENOUGH(isr & ONLY(id), replicas) -> elr : elr | isr & ~ONLY(id));
        isr = isr & ONLY(id);
        if
        :: leader != id && leader != NOBODY -> replace_leader(NOBODY)
        :: else
        fi
    }
    :: d_step { /* It fences all brokers in one decision. */
        isr != 0 ->
        elr = elr | isr;
        isr = 0;
        replace_leader(NOBODY)
    }
#endif
    :: d_step { /* It elects the broker out of the ISR, also in place of a leader that is not the preferred one. */
        leader != id && HAS(isr, id) ->
        replace_leader(id);
        check()
    }
    :: atomic { /* The ISR is empty, and the broker is eligible. Any replicas report their logs. */
        isr == 0 && HAS(elr, id) ->
        select(reported : 1 .. 15);
        d_step { elect_by_logs() }
    }
    :: d_step { /* An operator begins the reassignment. */
        id == 0 && replicas != TARGET && !is_reassigning ->
        is_reassigning = true;
        replicas = replicas | TARGET
    }
    od
}

init {
    atomic {
        for (j : 0 .. BROKERS - 1) {
            run node(j)
        }
        read_partition(0)
    }
}
