/* A Spin model of two live recoveries at once. TestLongModels runs it.
 *
 * Each command reaches any set of instances, and declares the others gone, rightly or not. Both
 * reach instance 0. A command may end at any step, and any log may be the best. A restart changes
 * nothing, because all is stored. Each of TAKES_OVER, KEEPS_CHOICE and NO_LEADER can be taken out. */
#define BIT(i) (1 << (i))
#define OURS(i) (attempt[i] == me || !TAKES_OVER)

byte attempt[N], choice[N]; /* a choice is a set of at most one instance */
byte installed, led;        /* sets of instances: those that run a new cluster, and those that hear its leader */
byte clusters;              /* that have served */

active [2] proctype command() {
	byte me = _pid + 1, set, i, best, earlier, seen[N];
	atomic { select(set : 0 .. BIT(N) - 1); set = set | 1 }
	for (i : 0 .. N - 1) { /* ask */
		atomic { if :: set & BIT(i) -> seen[i] = attempt[i] :: else fi }
	}
	for (i : 0 .. N - 1) { /* promise */
end_promise:	atomic { if
		:: !(set & BIT(i))
		:: (set & BIT(i)) && attempt[i] == seen[i] && !(NO_LEADER && (led & BIT(i))) ->
			attempt[i] = me; installed = installed & ~BIT(i); earlier = earlier | choice[i]
		fi }
	}
	select(best : 0 .. N - 1);
end_plan: (set & BIT(best)) && !(KEEPS_CHOICE && (earlier & ~set));
	for (i : 0 .. N - 1) { /* choose */
end_choose:	atomic { if
		:: !(set & BIT(i))
		:: (set & BIT(i)) && OURS(i) -> choice[i] = BIT(best)
		fi }
	}
end_install: atomic { OURS(best) -> installed = installed | BIT(best); attempt[best] = 3 + me }
}

active [N] proctype instance() {
	byte self = _pid - 2;
end:	do
	:: atomic { installed & BIT(self) -> /* it is elected */
		installed = installed & ~BIT(self); led = led | BIT(self); choice[self] = 0;
		clusters++; assert(clusters == 1) }
	:: atomic { led != 0 && !(led & BIT(self)) -> /* it hears that leader */
		led = led | BIT(self); attempt[self] = 3; choice[self] = 0 }
	od
}
