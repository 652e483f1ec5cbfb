/* A Spin model of the roll call, by which members find each other at new addresses. TestLongRollCallModel runs it.
 *
 * mandate.pml has no addresses: there, any members that have their disks may form a quorum, and race a takeover.
 * So it covers what members do once they have met. This model checks whom they meet.
 *
 * Production and staging each have a database, and two members without a leader. All four have logs of the same
 * generation, as if the disks had been copied, too. At any time, a member may restart, a dump of production may be
 * made, and the last one restored in staging. Production may still have a leader that its two members cannot reach:
 * they then run on copies of its voters' disks.
 *
 * It checks that:
 *   - no member contacts one of the other environment,
 *   - no two members meet beside a leader that renews their record,
 *   - without such a leader, the members of each environment have met when nothing more happens.
 *
 * -DWITHOUT=NAME takes a rule out. The model leaves out a leader that misses three renewals, and the list's limit.
 * It also lets staging's members answer, as they do only if neither the primary nor the location gives the copy away. */

#define BEHIND 1    /* A member contacts only those behind its own entry. */
#define OWN_ENTRY 2 /* It contacts nobody if the list lacks its own entry. */
#define SILENCE 3   /* It appends itself, by compare-and-swap, only while nobody renews the record. */
#define AGAIN 4     /* It does so again if its entry is gone. */
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define with(rule) (WITHOUT != rule)

#define PRODUCTION 0
#define STAGING 1
#define RESTARTS 1
#define RESTORES 2
#define PROCESSES (4 + RESTARTS)

/* A list has the place of each process in it, from 1 on, or 0. Each process has an ID and an address of its own. */
typedef List { byte length; byte place[PROCESSES] }
List record[2], dump;

byte process[4];        /* the one that each member runs */
bit home[PROCESSES];    /* the environment of each process */
bool met[2], leaderRenews;
byte restarts, restores;
hidden byte k;

#define environment (_pid / 2)
#define list record[environment]
#define own list.place[process[_pid]]
#define copy(a, b) a.length = b.length; for (k : 0 .. PROCESSES - 1) { a.place[k] = b.place[k] }; skip
#define isRenewed (environment == PRODUCTION && leaderRenews)
#define mayAppend (process[3] && !own && (!isRenewed || !with(SILENCE)) && (!hasAppended || with(AGAIN)))
#define mayContact(p) (p != process[_pid] && list.place[p] && (own || !with(OWN_ENTRY)) && (list.place[p] > own || !with(BEHIND)))
#define runs(p) (p == process[0] || p == process[1] || p == process[2] || p == process[3])

active [4] proctype member() {
	bool hasAppended;
end:	do
	:: d_step { mayAppend ->
		list.length++; own = list.length; hasAppended = !with(AGAIN) }
	/* It reads the list, and contacts others. */
	:: d_step { process[3] && !met[environment] && (mayContact(process[0]) || mayContact(process[1]) || mayContact(process[2]) || mayContact(process[3])) ->
		for (k : 0 .. PROCESSES - 1) {
			if
			:: mayContact(k) && runs(k) -> assert(home[k] == environment); assert(!isRenewed); met[environment] = true
			:: else
			fi
		}; skip }
	:: d_step { process[3] && restarts < RESTARTS ->
		process[_pid] = 4 + restarts; restarts++; home[process[_pid]] = environment; met[environment] = false; hasAppended = false }
	od
}

active proctype world() {
	atomic {
		if :: leaderRenews = true :: skip fi;
		for (k : 0 .. 3) { process[k] = k; home[k] = k / 2 }
	}
end:	do
	:: d_step { restores < RESTORES && dump.length != record[PRODUCTION].length -> copy(dump, record[PRODUCTION]) }
	:: d_step { restores < RESTORES -> restores++; met[STAGING] = false; copy(record[STAGING], dump) }
	:: timeout -> assert(met[STAGING] && (met[PRODUCTION] || leaderRenews)); break
	od
}
