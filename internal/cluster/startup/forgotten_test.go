package startup

import (
	"strings"
	"testing"

	"github.com/raftlock/raftlock/storage"
)

// play runs a script. "a" lets that member meet the others once. "a=2" restarts it on its second
// directory, which is empty at first. All begin on their first directory.
func play(t *testing.T, names, script string) *harness {
	t.Helper()
	n := newHarness(t, strings.Fields(names)...)
	dirs, mounted := map[string]*storage.MemoryStorage{}, map[string]string{}
	for _, name := range n.names {
		n.start(name)
		mounted[name] = name + "=1"
	}
	for _, word := range strings.Fields(script) {
		name, _, swaps := strings.Cut(word, "=")
		if !swaps {
			n.step(name)
			continue
		}
		dirs[mounted[name]], mounted[name] = n.disks[name], word
		if n.wipe(name); dirs[word] != nil {
			n.disks[name] = dirs[word]
		}
		n.start(name)
	}
	return n
}

// startedIn is the names of the members that are started in the same cluster as this one.
func (n *harness) startedIn(of string) (names string) {
	for _, name := range n.names {
		if id := n.members[name].Identity(); id.Started && id.ClusterID == n.members[of].Identity().ClusterID {
			names += name
		}
	}
	return names
}

// settle is enough rounds for any first start of three that can end.
var settle = strings.Repeat(" a b c", 8)

// c forgets the cluster while the volume of b is missing. Then a and b serve without c, and
// both lose their disks.
func TestForgottenClusterWithMostDisksLost(t *testing.T) {
	const served = "a b c b  b=2 c c  b=1 a"
	if n := play(t, "a b c", served); n.startedIn("a") != "ab" || n.members["c"].Identity().Members != nil {
		t.Fatal("a and b do not serve, or c has not forgotten them")
	}
	if n := play(t, "a b c", served+" a=2 b=2 c=1"+settle); n.started() != 0 {
		t.Errorf("%d are started in a second cluster", n.started())
	}
	// Here nobody has served, but c hears the same. So it must wait here, too.
	if n := play(t, "a b c", "a b c  b=2 c c  a=2 c=1"+settle); n.started() != 0 {
		t.Errorf("%d are started after two losses", n.started())
	}
}

// Older builds refuse an identity with a field that they do not know.
func TestStartedMemberKeepsNoForgottenCluster(t *testing.T) {
	n := play(t, "a b c", "a b c  c=2"+settle)
	for name, disk := range n.disks {
		if found, err := disk.Reopen().Load(); err != nil || !found.Identity.Started || found.Identity.Forgotten != nil {
			t.Errorf("%s has %+v, %v", name, found.Identity, err)
		}
	}
}

// Each directory of c is started in another cluster. If b went back to the first one, both
// would have a majority.
func TestDirectoryThatWasReplacedStartsNobody(t *testing.T) {
	const twice = "a b c c  c=2 a a b b  a b c c  c=1 b b b"
	if got := play(t, "a b c", twice).startedIn("c"); got != "c" {
		t.Errorf("%s serve the first cluster", got)
	}
	if got := play(t, "a b c", twice+" c=2"+settle).startedIn("c"); got != "abc" {
		t.Errorf("%s serve the second cluster", got)
	}
}

// The first directory of c comes back, and was not started. All end up in one cluster, but in
// the first one only if nobody has stored another since.
func TestFirstStartEndsWithADirectoryThatComesBack(t *testing.T) {
	for script, back := range map[string]bool{
		"a b c  c=2 a a b b  c=1":          true,
		"a b c  c=2 a a b b  a b  c=1":     false,
		"a b c  c=2 a a b b  a c c  c=1":   false,
		"a b c  c=2 a a b b  a b c  c=1 a": false,
	} {
		n := play(t, "a b c", script)
		first := n.members["c"].Identity().ClusterID
		for _, name := range strings.Fields(settle) {
			n.step(name)
		}
		if got := n.members["c"].Identity().ClusterID; n.startedIn("c") != "abc" || (got == first) != back {
			t.Errorf("after %q, %q are started in cluster %x; the first was %x", script, n.startedIn("c"), got, first)
		}
	}
}

// b and the first directory of c serve. While b is down, the operator must not be told to
// give c another directory: a only waits for b.
func TestNoObstacleWhileAMemberIsMissing(t *testing.T) {
	n := play(t, "a b c", "a b c c  c=2 a a b b  a  c=1 a a b")
	if got := n.startedIn("c"); got != "bc" {
		t.Fatalf("%s serve the first cluster", got)
	}
	delete(n.members, "b")
	a := n.members["a"]
	if a.noteObstacle(a.round(t.Context(), n.ask("a"))); a.Obstacle() != "" {
		t.Errorf("while b is down: %s", a.Obstacle())
	}
	n.start("b")
	if n.step("a"); n.startedIn("c") != "abc" {
		t.Error("a does not join when b is back")
	}
}

// On old answers, b and c copy a cluster that a has given up. They must not copy it from each
// other for ever, while a waits for them in its new one.
func TestFirstStartEndsWhenTwoClustersAreOffered(t *testing.T) {
	n := play(t, "a b c", "a")
	steps := func(script string) {
		for _, name := range strings.Fields(script) {
			n.step(name)
		}
	}
	// slowRound asks now, and takes the step later.
	slowRound := func(name string) (step func()) {
		a, got := n.members[name], replies{}
		for _, other := range a.others(new(a.Identity())) {
			hello, err := n.ask(name)(t.Context(), other)
			got[other] = reply{other, hello, err}
		}
		return func() { _ = a.round(t.Context(), got.of) }
	}
	copyFirst := slowRound("b")
	n.wipe("a")
	n.start("a")
	steps("a")
	copyFirst()
	steps("a")
	forgetSecond := slowRound("a")
	steps("b b")
	copyAtB, copyAtC := slowRound("b"), slowRound("c")
	forgetSecond()
	steps("a")
	copyAtB()
	steps("b a")
	copyAtC()
	steps(strings.Repeat(" b a c", 20))
	if got := n.startedIn("a"); got != "abc" {
		t.Errorf("%q are started", got)
	}
}
