/* A Spin model of Decide. TestLongModels runs it.
 *
 * Instances start and die at any time, and any question may get no answer. A look-up lists all
 * that run. A stale address never answers, so it only ends a round. A restart with the same disk
 * is a round that ends early. Each of ALL_ANSWER, NONE_MET and SAME_SET can be taken out. */
#define BIT(i) (1 << (i))
#define SIZE(s) ((s & 1) + (s >> 1 & 1) + (s >> 2 & 1) + (s >> 3 & 1))

byte running, met; /* sets of instances */
byte promise[N];

active [N] proctype instance() {
	byte set, i, seen; /* seen is the promise of all that have answered, or 255 if they differ */
	running = running | BIT(_pid);
	do
	:: atomic { i == 0 && set == 0 && !(NONE_MET && (met & BIT(_pid))) -> set = running } /* look up */
	:: atomic { set != 0 && i < N -> /* ask the next one */
		if
		:: !(set & BIT(i)) -> i++
		:: (set & running & BIT(i)) && !(NONE_MET && (met & BIT(i))) ->
			seen = (promise[i] != 0 && (seen == 0 || seen == promise[i]) -> promise[i] : 255); i++
		:: !ALL_ANSWER && i != _pid -> set = set & ~BIT(i); i++
		:: set = 0; i = 0; seen = 0
		fi }
	:: atomic { i == N -> /* promise; the first of the set founds */
		if
		:: SIZE(set) >= MIN -> promise[_pid] = set;
			if
			:: (seen == set || !SAME_SET) && !(set & (BIT(_pid) - 1)) && !(met & BIT(_pid)) ->
				assert(met == 0); met = BIT(_pid)
			:: else
			fi
		:: else
		fi;
		set = 0; i = 0; seen = 0 }
	:: atomic { met != 0 -> met = met | BIT(_pid) } /* join */
	:: atomic { running = running & ~BIT(_pid); met = met & ~BIT(_pid); promise[_pid] = 0; set = 0; i = 0; seen = 0; break }
	od
}
