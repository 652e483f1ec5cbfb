package startup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// harness is a set of members that meet, without wires: each asks the others
// straight.
type harness struct {
	t       *testing.T
	names   []string
	disks   map[string]*storage.MemoryStorage
	members map[string]*Bootstrap // those that are up
	lost    map[string]bool       // told that they have lost their disk
}

func newHarness(t *testing.T, names ...string) *harness {
	n := &harness{t: t, names: names, disks: map[string]*storage.MemoryStorage{}, members: map[string]*Bootstrap{}, lost: map[string]bool{}}
	for _, name := range names {
		n.disks[name] = storage.NewMemoryStorage()
	}
	return n
}

// start starts a member on the disk that it has.
func (n *harness) start(name string) {
	n.t.Helper()
	disk := n.disks[name].Reopen()
	n.disks[name] = disk
	found, err := disk.Load()
	if err != nil {
		n.t.Fatal(err)
	}
	cfg := Config{Name: name, InitialCluster: map[string]string{}, Storage: disk}
	for _, other := range n.names {
		cfg.InitialCluster[other] = other
	}
	setDefaultsOf(&cfg)
	id, err := identityFor(&cfg, found.Identity, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	n.members[name] = New(&cfg, id)
}

// wipe empties a member's disk.
func (n *harness) wipe(name string) {
	delete(n.members, name)
	n.disks[name] = storage.NewMemoryStorage()
}

// ask is one member's question to another.
func (n *harness) ask(from string) func(context.Context, string) (Hello, error) {
	return func(_ context.Context, name string) (Hello, error) {
		asker, there := n.members[from], n.members[name]
		if there == nil {
			return Hello{}, errors.New("not up")
		}
		mine := asker.Hello(name, Asks)
		theirs := there.Hello(from, Asks)
		answer, judged := theirs.Answer(&mine)
		if errors.Is(judged, membership.ErrDiskLost) {
			n.lost[name] = true
		}
		answer = answer.For(&mine)
		return answer, mine.CheckAnswer(&answer, name)
	}
}

// step lets one member that is up meet the others once.
func (n *harness) step(name string) {
	a := n.members[name]
	if a == nil || a.Identity().Started {
		return
	}
	if err := a.round(context.Background(), n.ask(name)); errors.Is(err, membership.ErrDiskLost) {
		n.lost[name] = true
	}
}

// check holds the one thing that must never fail: all started members are of
// one cluster with the same members.
func (n *harness) check() {
	n.t.Helper()
	var cluster uint64
	var members map[string]storage.MemberID
	for _, name := range n.names {
		a := n.members[name]
		if a == nil || a.Identity().Members == nil {
			continue
		}
		id := a.Identity()
		if members == nil {
			cluster, members = id.ClusterID, id.Members
		}
		if id.ClusterID != cluster || !maps.Equal(id.Members, members) {
			n.t.Fatalf("two clusters: %x %v and %x %v", cluster, members, id.ClusterID, id.Members)
		}
	}
}

func (n *harness) started() (count int) {
	for _, a := range n.members {
		if a.Identity().Started {
			count++
		}
	}
	return count
}

func TestFirstStartNeedsAll(t *testing.T) {
	n := newHarness(t, "a", "b", "c")
	n.start("a")
	n.start("b")
	for range 10 {
		n.step("a")
		n.step("b")
	}
	if n.members["a"].Identity().Members != nil || n.members["b"].Identity().Members != nil {
		t.Fatal("two of three have made a cluster")
	}
	n.start("c")
	for range 4 {
		for _, name := range n.names {
			n.step(name)
		}
	}
	n.check()
	if n.started() != 3 {
		t.Errorf("%d of 3 are started", n.started())
	}
}

// All have met, and none is of a cluster: were it for more than one of them to
// make it, two could at the same time.
func TestOneMemberMakesTheCluster(t *testing.T) {
	n := newHarness(t, "a", "b", "c")
	for _, name := range n.names {
		n.start(name)
	}
	for _, name := range []string{"c", "b", "c", "b"} {
		if n.step(name); n.members[name].Identity().ClusterID != 0 {
			t.Fatalf("%s has made a cluster", name)
		}
	}
	n.step("a")
	if n.members["a"].Identity().ClusterID == 0 {
		t.Error("nobody makes the cluster")
	}
	// The others would join it with empty logs, and could not go on without it.
	n.step("a")
	if n.members["a"].Identity().Started {
		t.Error("it starts before the others have the cluster")
	}
}

// failingBootstrap is a disk that fails when the cluster is made.
type failingBootstrap struct{ storage.Storage }

func (failingBootstrap) Bootstrap(storage.Identity) error { return io.ErrShortWrite }

// Others count on what a member says of its cluster: it must not say what a crash
// takes back.
func TestClusterIsNotSpokenOfBeforeItIsDurable(t *testing.T) {
	n := newHarness(t, "a", "b")
	n.start("a")
	n.start("b")
	a := n.members["a"]
	a.storage = failingBootstrap{a.storage}
	if err := a.round(t.Context(), n.ask("a")); !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("error: %v", err)
	}
	if h := a.Hello("b", Asks); h.ClusterID != 0 || h.Members != nil {
		t.Errorf("it says that it is of cluster %x", h.ClusterID)
	}
}

// A started member needs nobody to know that it is one.
func TestRestartNeedsNoMeeting(t *testing.T) {
	n := newHarness(t, "a", "b", "c")
	for _, name := range n.names {
		n.start(name)
	}
	for range 4 {
		for _, name := range n.names {
			n.step(name)
		}
	}
	clear(n.members)
	n.start("b")
	if !n.members["b"].Identity().Started {
		t.Error("a restarted member waits for the others")
	}
}

// The counter-example of the design: two of three grant, one of them is wiped,
// the other is down. The wiped one and the fresh third must not be a majority.
func TestWipedMemberFindsOut(t *testing.T) {
	n := newHarness(t, "a", "b", "c")
	for _, name := range n.names {
		n.start(name)
	}
	for range 4 {
		for _, name := range n.names {
			n.step(name)
		}
	}
	delete(n.members, "a")
	n.wipe("b")
	n.start("b")
	for range 4 {
		n.step("b")
	}
	if !n.lost["b"] {
		t.Error("a wiped member was not told")
	}
	if n.members["b"].Identity().Members != nil {
		t.Error("a wiped member has joined again")
	}
}

// A disk is lost when some members have the cluster and none is started. That cluster can
// never start, and nobody was granted anything: the first start begins anew.
func TestFirstStartWithALostDisk(t *testing.T) {
	for _, lost := range []string{"a", "b", "c"} {
		n := newHarness(t, "a", "b", "c")
		for _, name := range n.names {
			n.start(name)
		}
		n.step("a")
		n.step("b")
		n.wipe(lost)
		n.start(lost)
		for range 8 {
			for _, name := range n.names {
				n.step(name)
			}
		}
		n.check()
		if n.started() != 3 || len(n.lost) > 0 {
			t.Errorf("%s lost its disk: %d of 3 are started, %v were told to end", lost, n.started(), n.lost)
		}
	}
}

// Two of three could have served while the third was away. When both have lost their
// disks, the third must not help to make a second cluster.
func TestFirstStartWithMostDisksLost(t *testing.T) {
	n := newHarness(t, "a", "b", "c")
	for _, name := range n.names {
		n.start(name)
	}
	for _, name := range []string{"a", "b", "c", "a", "b"} {
		n.step(name)
	}
	if n.started() != 2 || n.members["c"].Identity().Started {
		t.Fatal("a and b are not the only ones that are started")
	}
	for _, name := range []string{"a", "b"} {
		n.wipe(name)
		n.start(name)
	}
	for range 8 {
		for _, name := range n.names {
			n.step(name)
		}
	}
	if n.started() != 0 || n.members["c"].Identity().Members == nil {
		t.Errorf("%d are started in a second cluster", n.started())
	}
}

// A member forgets the cluster. Another one was started on older answers, and needs it:
// it goes back there, and two of three can serve.
func TestMemberGoesBackToAClusterThatHasStarted(t *testing.T) {
	n := newHarness(t, "a", "b", "c")
	for _, name := range n.names {
		n.start(name)
	}
	for _, name := range n.names {
		n.step(name)
	}
	heard := map[string]Hello{}
	for _, name := range []string{"b", "c"} {
		heard[name], _ = n.ask("a")(t.Context(), name)
	}
	n.wipe("c")
	n.start("c")
	n.step("b")
	n.step("b")
	if n.members["b"].Identity().Members != nil {
		t.Fatal("b has not forgotten the cluster")
	}
	late := func(_ context.Context, name string) (Hello, error) { return heard[name], nil }
	if err := n.members["a"].round(t.Context(), late); err != nil {
		t.Fatal(err)
	}
	n.step("b")
	n.check()
	if n.started() != 2 {
		t.Errorf("%d are started", n.started())
	}
	if found, err := n.disks["b"].Reopen().Load(); err != nil || found.Snapshot.GetIndex() != snapshot.FirstIndex {
		t.Errorf("b begins at %v, %v: no snapshot could bring it on", found.Snapshot, err)
	}
}

// A directory that was away during the first start comes back, and its member was started
// in the first of two clusters. All go there, also who has made the second one.
func TestFirstStartWithADiskThatComesBack(t *testing.T) {
	n := newHarness(t, "a", "b", "c")
	for _, name := range n.names {
		n.start(name)
	}
	for _, name := range []string{"a", "b", "c", "c"} {
		n.step(name)
	}
	away := n.disks["c"]
	n.wipe("c")
	n.start("c")
	for _, name := range []string{"a", "b", "a", "b", "a"} {
		n.step(name)
	}
	if id := n.members["a"].Identity(); id.ClusterID == 0 || id.Started {
		t.Fatalf("a has not made a second cluster: %+v", id)
	}
	n.disks["c"] = away
	n.start("c")
	for range 4 {
		n.step("b")
		n.step("a")
	}
	n.check()
	if n.started() != 3 {
		t.Errorf("%d of 3 are started", n.started())
	}
}

// A founder went down before it was started. All others have been replaced since, so that it
// knows none of them; but they are of its cluster, and know it.
func TestFounderWhoseOthersWereAllReplaced(t *testing.T) {
	n := newHarness(t, "a", "b")
	n.start("a")
	n.start("b")
	n.step("a")
	n.step("b")
	founder := n.members["b"]
	other := n.members["a"].Hello("b", Asks)
	other.Incarnation, other.Started, other.MembersAt = 7, true, 42
	other.Members = map[string]storage.MemberID{"a": {NodeID: 7, Incarnation: 7}, "b": other.Members["b"]}
	err := founder.round(t.Context(), func(_ context.Context, name string) (Hello, error) {
		mine := founder.Hello(name, Asks)
		answer, _ := other.Answer(&mine)
		answer = answer.For(&mine)
		return answer, mine.CheckAnswer(&answer, name)
	})
	if err != nil || !founder.Identity().Started {
		t.Errorf("it is not started: %v", err)
	}
}

func TestBootstrapUnderCrashesAndWipes(t *testing.T) {
	seeds := 300
	if testing.Short() {
		seeds = 60
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { crashAndWipe(t, rand.New(rand.NewPCG(uint64(seed), 1)), seed%3 == 0) })
	}
}

// crashAndWipe lets members start, meet, crash and, with wipes, lose their
// disks, in any order. Whatever happens there is one cluster at most; without
// wipes there is one in the end.
func crashAndWipe(t *testing.T, rng *rand.Rand, wipes bool) {
	n := newHarness(t, "a", "b", "c", "d", "e")
	for range 200 {
		name := n.names[rng.IntN(len(n.names))]
		switch {
		case n.members[name] == nil:
			n.start(name)
		case rng.IntN(12) == 0:
			delete(n.members, name)
		case wipes && rng.IntN(40) == 0:
			n.wipe(name)
		default:
			n.step(name)
		}
		n.check()
	}
	for _, name := range n.names {
		if n.members[name] == nil {
			n.start(name)
		}
	}
	for range 5 {
		for _, name := range n.names {
			n.step(name)
			n.check()
		}
	}
	if !wipes && n.started() != len(n.names) {
		t.Errorf("%d of %d are started", n.started(), len(n.names))
	}
}

// startsWith is Open's judgement of a configuration for a storage.
func startsWith(cfg *Config, found *storage.Identity, now *membership.Roster) error {
	_, err := identityFor(cfg, found, now)
	if err == nil {
		err = (&Recovered{Recovered: storage.Recovered{Identity: found}, now: now, next: now}).CheckNames(cfg)
	}
	return err
}

func TestOpenRefusesAnotherConfiguration(t *testing.T) {
	disk := storage.NewMemoryStorage()
	if _, err := disk.Load(); err != nil {
		t.Fatal(err)
	}
	found := &storage.Identity{Name: "a", ClusterName: "raftlock", Incarnation: 1, Members: map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "b": {NodeID: 2, Incarnation: 2}}}
	for name, c := range map[string]struct {
		cfg  Config
		fits bool
	}{
		"the same":        {Config{Name: "a", InitialCluster: map[string]string{"a": "x", "b": "y"}}, true},
		"another name":    {Config{Name: "b", InitialCluster: map[string]string{"a": "x", "b": "y"}}, false},
		"another cluster": {Config{Name: "a", ClusterName: "other", InitialCluster: map[string]string{"a": "x", "b": "y"}}, false},
		"a name less":     {Config{Name: "a", InitialCluster: map[string]string{"a": "x"}}, false},
		"a name more":     {Config{Name: "a", InitialCluster: map[string]string{"a": "x", "b": "y", "c": "z"}}, false},
	} {
		c.cfg.Storage = disk
		setDefaultsOf(&c.cfg)
		err := startsWith(&c.cfg, found, rosterOf(found))
		if c.fits != (err == nil) || !c.fits && !errors.Is(err, membership.ErrWrongCluster) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestVerify(t *testing.T) {
	mine := Hello{
		Protocol: frame.Protocol, Entries: int(command.NewestFormat), Initial: []string{"a", "b"},
		Identity: storage.Identity{Name: "a", ClusterName: "c", Incarnation: 1, ClusterID: 9, Members: map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "b": {NodeID: 2, Incarnation: 2}}, Started: true},
	}
	theirs := func() Hello {
		h := mine
		h.Name, h.Incarnation, h.Target = "b", 2, "a"
		h.Members = maps.Clone(mine.Members)
		h.Initial = slices.Clone(mine.Initial)
		return h
	}
	ok := theirs()
	if err := mine.verify(&ok); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		spoil func(h *Hello)
		want  error
	}{
		"an older protocol":      {func(h *Hello) { h.Protocol = frame.Protocol - 1 }, ErrRefused},
		"another cluster's name": {func(h *Hello) { h.ClusterName = "x" }, ErrRefused},
		"means another":          {func(h *Hello) { h.Target = "b" }, ErrRefused},
		"a stranger":             {func(h *Hello) { h.Name = "z" }, ErrRefused},
		"our own name":           {func(h *Hello) { h.Name = "a" }, ErrRefused},
		"another cluster's id":   {func(h *Hello) { h.ClusterID = 8 }, ErrRefused},
		"lost its disk":          {func(h *Hello) { h.Incarnation, h.Members = 5, nil }, ErrPeerDiskLost},
		"knows us otherwise":     {func(h *Hello) { h.Members["a"] = storage.MemberID{NodeID: 1, Incarnation: 7} }, membership.ErrDiskLost},
		"frames before forming":  {func(h *Hello) { h.Frames, h.Members = true, nil }, ErrRefused},
	} {
		h := theirs()
		c.spoil(&h)
		if err := mine.verify(&h); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Members know each other as of different places in the log. The one that is
// behind must neither send anybody away nor give up itself.
func TestVerifyByPlaceInTheLog(t *testing.T) {
	self := func(name string, incarnation uint64) storage.Identity {
		return storage.Identity{Name: name, ClusterName: "c", Incarnation: incarnation, ClusterID: 9, Started: true}
	}
	at := func(id storage.Identity, index uint64, members map[string]storage.MemberID) Hello {
		id.Members = members
		return Hello{Protocol: frame.Protocol, Entries: int(command.NewestFormat), Identity: id, MembersAt: index, Initial: membership.Names(members)}
	}
	old := map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "b": {NodeID: 2, Incarnation: 2}, "c": {NodeID: 3, Incarnation: 3}}
	replaced := map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "b": {NodeID: 7, Incarnation: 7}, "c": {NodeID: 3, Incarnation: 3}}
	vacant := map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "b": {}, "c": {NodeID: 3, Incarnation: 3}}
	removed := map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "c": {NodeID: 3, Incarnation: 3}}
	newcomer := self("b", 7)
	newcomer.ClusterID, newcomer.Started = 0, false
	for name, c := range map[string]struct {
		mine, theirs Hello
		want         error // of a, who judges b
	}{
		"the same":                             {at(self("a", 1), 1, old), at(self("b", 2), 1, old), nil},
		"one of whom I do not know yet":        {at(self("a", 1), 1, removed), at(self("b", 2), 5, old), ErrTooEarly},
		"one who has come since":               {at(self("a", 1), 1, old), at(self("b", 7), 5, replaced), ErrTooEarly},
		"one for whom I keep a place yet":      {at(self("a", 1), 4, vacant), at(self("b", 7), 5, replaced), ErrTooEarly},
		"one who was removed since":            {at(self("a", 1), 5, removed), at(self("b", 2), 1, old), errPeerRemoved},
		"one who was replaced since":           {at(self("a", 1), 5, replaced), at(self("b", 2), 1, old), errPeerRemoved},
		"one whose place is empty by now":      {at(self("a", 1), 5, vacant), at(self("b", 2), 1, old), errPeerRemoved},
		"one who comes to an empty place":      {at(self("a", 1), 5, vacant), at(newcomer, 0, nil), ErrVacant},
		"one who comes to a place that is not": {at(self("a", 1), 5, removed), at(newcomer, 0, nil), ErrRefused},
		"one who comes to another's place":     {at(self("a", 1), 1, old), at(newcomer, 0, nil), ErrPeerDiskLost},
		"one who came before":                  {at(self("a", 1), 5, replaced), at(newcomer, 0, nil), nil},
		"one who does not know me yet":         {at(self("a", 1), 5, old), at(self("b", 2), 1, map[string]storage.MemberID{"b": {NodeID: 2, Incarnation: 2}, "c": {NodeID: 3, Incarnation: 3}}), ErrRefused},
		"one who knows that I was removed":     {at(self("a", 1), 1, old), at(self("b", 2), 5, map[string]storage.MemberID{"b": {NodeID: 2, Incarnation: 2}, "c": {NodeID: 3, Incarnation: 3}}), membership.ErrRemoved},
		"one who knows that I was replaced":    {at(self("a", 1), 1, old), at(self("b", 2), 5, map[string]storage.MemberID{"a": {NodeID: 8, Incarnation: 8}, "b": {NodeID: 2, Incarnation: 2}}), membership.ErrRemoved},
		"one who knows my predecessor":         {at(self("a", 1), 5, old), at(self("b", 2), 1, map[string]storage.MemberID{"a": {NodeID: 8, Incarnation: 8}, "b": {NodeID: 2, Incarnation: 2}}), ErrRefused},
	} {
		c.theirs.Target = "a"
		err := c.mine.verify(&c.theirs)
		if !errors.Is(err, c.want) || c.want == nil && err != nil {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		answer, _ := c.mine.Answer(&c.theirs)
		if said := c.theirs.CheckAnswer(&answer, "a"); errors.Is(said, membership.ErrRemoved) != (c.want == errPeerRemoved) || errors.Is(said, membership.ErrDiskLost) != (c.want == ErrPeerDiskLost) || errors.Is(said, ErrVacant) != (c.want == ErrVacant) {
			t.Errorf("%s is told: %v", name, said)
		}
	}
}

// Two clusters of one name meet. Only one that its founder has made again, alone, ends;
// no other hello ends anybody, whatever a wrong address brings together.
func TestVerifyAnotherCluster(t *testing.T) {
	const split, grown = 7, 9
	at := func(name string, cluster, incarnation, index uint64, members map[string]storage.MemberID) Hello {
		id := storage.Identity{Name: name, ClusterName: "c", Incarnation: incarnation, ClusterID: cluster, Members: members, Started: true}
		return Hello{Protocol: frame.Protocol, Entries: int(command.NewestFormat), Identity: id, MembersAt: index, Initial: membership.Names(members)}
	}
	alone := map[string]storage.MemberID{"a": {NodeID: 5, Incarnation: 5}}
	three := map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "b": {NodeID: 2, Incarnation: 2}, "c": {NodeID: 3, Incarnation: 3}}
	founder, peer := at("a", split, 5, 1, alone), at("b", grown, 2, 4, three)
	joined := founder
	joined.Joined = true
	for name, c := range map[string]struct {
		mine, theirs Hello // of a, of b
		splits       bool  // mine
	}{
		"a cluster that has grown since":          {founder, peer, true},
		"one that the founder has a place for":    {at("a", split, 5, 2, map[string]storage.MemberID{"a": {NodeID: 5, Incarnation: 5}, "b": {}}), peer, true},
		"one that was made of three":              {founder, at("b", grown, 2, 1, three), false},
		"one that does not know me":               {founder, at("b", grown, 2, 4, map[string]storage.MemberID{"b": {NodeID: 2, Incarnation: 2}, "c": {NodeID: 3, Incarnation: 3}}), false},
		"one that has emptied my place for me":    {founder, at("b", grown, 2, 4, map[string]storage.MemberID{"a": {}, "b": {NodeID: 2, Incarnation: 2}}), true},
		"one that knows this very directory":      {founder, at("b", grown, 2, 4, map[string]storage.MemberID{"a": {NodeID: 5, Incarnation: 5}, "b": {NodeID: 2, Incarnation: 2}}), false},
		"one that meets me with others":           {at("a", split, 5, 4, map[string]storage.MemberID{"a": {NodeID: 5, Incarnation: 5}, "d": {NodeID: 6, Incarnation: 6}}), peer, false},
		"one that meets me, who is the last left": {joined, peer, false},
	} {
		c.mine.Target, c.theirs.Target = "b", "a"
		err := c.mine.verify(&c.theirs)
		if errors.Is(err, membership.ErrDiskLost) != c.splits || errors.Is(err, ErrSplit) != c.splits || err == nil {
			t.Errorf("%s, which dials: %v", name, err)
		}
		answer, _ := c.mine.Answer(&c.theirs)
		if said := c.theirs.CheckAnswer(&answer, "a"); !errors.Is(said, ErrRefused) {
			t.Errorf("%s is told: %v", name, said)
		}
		answer, judged := c.theirs.Answer(&c.mine)
		if errors.Is(judged, ErrPeerDiskLost) != c.splits || judged == nil || errors.Is(judged, membership.ErrDiskLost) {
			t.Errorf("%s, which is dialed: %v", name, judged)
		}
		if said := c.mine.CheckAnswer(&answer, "b"); errors.Is(said, membership.ErrDiskLost) != c.splits {
			t.Errorf("%s says: %v", name, said)
		}
	}
}

// One who comes to an empty place joins through one member that knows of it,
// whatever the others say, and takes from it who belongs to the cluster.
func TestJoin(t *testing.T) {
	disk := storage.NewMemoryStorage()
	if _, err := disk.Load(); err != nil {
		t.Fatal(err)
	}
	cfg := Config{Name: "c", InitialCluster: map[string]string{"a": "x", "b": "y", "c": "z", "d": "w"}, Storage: disk}
	setDefaultsOf(&cfg)
	id, err := identityFor(&cfg, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	newcomer := New(&cfg, id)
	knows := Hello{
		Identity: storage.Identity{Name: "b", ClusterID: 9, Started: true, Members: map[string]storage.MemberID{
			"a": {NodeID: 1, Incarnation: 1}, "b": {NodeID: 2, Incarnation: 2}, "c": {NodeID: id.Incarnation, Incarnation: id.Incarnation}, "d": {},
		}},
		MembersAt: 42, Addresses: map[string]string{"a": "elsewhere"},
	}
	ask := func(_ context.Context, name string) (Hello, error) {
		switch name {
		case "a":
			return Hello{}, fmt.Errorf("%w: says one that is behind", membership.ErrDiskLost)
		case "b":
			return knows, nil
		}
		return Hello{}, errors.New("not up")
	}
	if err := newcomer.round(t.Context(), ask); err != nil {
		t.Fatal(err)
	}
	got := newcomer.Identity()
	want := id
	want.ClusterID, want.Joined, want.JoinedAt, want.Started = 9, true, 42, true
	want.Members = map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "b": {NodeID: 2, Incarnation: 2}, "c": {NodeID: id.Incarnation, Incarnation: id.Incarnation}}
	want.Configured = []string{"a", "b", "c", "d"}
	if !reflect.DeepEqual(got, want) || newcomer.ToldAddress("a") != "elsewhere" {
		t.Errorf("joined as %+v, want %+v", got, want)
	}
	found, err := disk.Reopen().Load()
	if err != nil || !reflect.DeepEqual(*found.Identity, want) || found.Snapshot.GetIndex() != 0 {
		t.Errorf("the disk has %+v, %v", found, err)
	}
	known, err := recall(&Config{}, found)
	if err != nil || known.now != nil || known.Members.Index != 42 || known.Members.Voters() != 0 {
		t.Errorf("recalls %+v, %v", known, err)
	}
	// With what it was given at first, or what there is by now, and nothing else.
	now := rosterOf(&want)
	now.Members = now.Members[1:] // a is gone
	for names, fits := range map[string]bool{"abcd": true, "bc": true, "abc": false, "bcd": false} {
		cfg.InitialCluster = map[string]string{}
		for _, name := range strings.Split(names, "") {
			cfg.InitialCluster[name] = "x"
		}
		if err := startsWith(&cfg, found.Identity, now); (err == nil) != fits || !fits && !errors.Is(err, membership.ErrWrongCluster) {
			t.Errorf("starts with %s again: %v", names, err)
		}
	}
}

// Without a member that knows better, the word of one that does not know this
// directory counts, once all have been asked.
func TestJoinNowhere(t *testing.T) {
	disk := storage.NewMemoryStorage()
	if _, err := disk.Load(); err != nil {
		t.Fatal(err)
	}
	cfg := Config{Name: "c", InitialCluster: map[string]string{"a": "x", "b": "y", "c": "z"}, Storage: disk}
	setDefaultsOf(&cfg)
	id, err := identityFor(&cfg, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	// One for whom it keeps a place knows better, also if that is not given yet.
	err = New(&cfg, id).round(t.Context(), func(_ context.Context, name string) (Hello, error) {
		if name == "a" {
			return Hello{}, fmt.Errorf("%w: says a", membership.ErrDiskLost)
		}
		return Hello{}, fmt.Errorf("%w, says b", ErrVacant)
	})
	if !errors.Is(err, errNotYet) {
		t.Errorf("with a place that waits: %v", err)
	}
	asked := 0
	err = New(&cfg, id).round(t.Context(), func(_ context.Context, name string) (Hello, error) {
		asked++
		if name == "a" {
			return Hello{}, fmt.Errorf("%w: says a", membership.ErrDiskLost)
		}
		return Hello{}, errors.New("not up")
	})
	if !errors.Is(err, membership.ErrDiskLost) || asked != 2 {
		t.Errorf("%v, %d asked", err, asked)
	}
}

// A founder that is started again with a place in its configuration for one who has not
// come asks nobody: that one may never come.
func TestFounderWithAnEmptyPlaceStarts(t *testing.T) {
	cfg := Config{Name: "a", InitialCluster: map[string]string{"a": "x", "b": "y"}, Storage: storage.NewMemoryStorage()}
	setDefaultsOf(&cfg)
	if _, err := cfg.Storage.Load(); err != nil {
		t.Fatal(err)
	}
	id, err := identityFor(&cfg, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	id.ClusterID, id.Members = 9, map[string]storage.MemberID{"a": {NodeID: id.Incarnation, Incarnation: id.Incarnation}}
	if err := cfg.Storage.Bootstrap(id); err != nil {
		t.Fatal(err)
	}
	founder := New(&cfg, id)
	err = founder.round(t.Context(), func(_ context.Context, name string) (Hello, error) {
		t.Errorf("it asks %s", name)
		return Hello{}, errors.New("not up")
	})
	if err != nil || !founder.Identity().Started {
		t.Errorf("%v, it is %+v", err, founder.Identity())
	}
}

// What a peer says of the members counts where the own log is behind, if the peer
// is one of them, of this very cluster, and so is this member.
func TestNews(t *testing.T) {
	members := func() map[string]storage.MemberID {
		return map[string]storage.MemberID{"a": {NodeID: 1, Incarnation: 1}, "b": {NodeID: 2, Incarnation: 2}, "c": {NodeID: 3, Incarnation: 3}}
	}
	self := storage.Identity{Name: "a", ClusterName: "c", Incarnation: 1, ClusterID: 9, Members: members(), Started: true}
	// d, who has come since, with b gone and a place for e.
	newer := func() *Hello {
		return &Hello{
			Protocol: frame.Protocol, Entries: int(command.NewestFormat), Target: "a", MembersAt: 8,
			Identity: storage.Identity{Name: "d", ClusterName: "c", Incarnation: 4, ClusterID: 9, Members: map[string]storage.MemberID{
				"a": {NodeID: 1, Incarnation: 1}, "c": {NodeID: 3, Incarnation: 3}, "d": {NodeID: 4, Incarnation: 4}, "e": {},
			}},
			Addresses: map[string]string{"d": "there"},
		}
	}
	fresh := func() *Bootstrap {
		a := New(&Config{InitialCluster: map[string]string{"a": "", "b": "", "c": ""}}, self)
		a.SetMembers(&membership.Roster{Index: 5, Members: rosterOf(&self).Members})
		return a
	}
	a := fresh()
	theirs := newer()
	mine := a.Hello("d", Asks)
	if err := mine.verify(theirs); !errors.Is(err, ErrRefused) {
		t.Fatalf("a stranger is judged %v", err)
	}
	told := a.NewerMembers(theirs)
	if told == nil || told.Index != 8 || told.Find("d").Address != "there" || told.Find("d").Node != 4 || told.Voters() != 0 {
		t.Fatalf("what is told is taken as %+v", told)
	}
	a.SetMembers(told)
	mine = a.Hello("d", Asks)
	if err := mine.verify(theirs); err != nil {
		t.Errorf("one who was told of is judged %v", err)
	}
	if err := theirs.verify(&Hello{
		Protocol: mine.Protocol, Entries: mine.Entries, Identity: mine.Identity, MembersAt: mine.MembersAt, Target: "d",
	}); err != nil {
		t.Errorf("who has heard of the others is judged %v", err)
	}
	if a.NewerMembers(newer()) != nil {
		t.Error("the same is news twice")
	}

	for name, spoil := range map[string]func(h *Hello){
		"as old as the own log":         func(h *Hello) { h.MembersAt = 5 },
		"older than the own log":        func(h *Hello) { h.MembersAt = 4 },
		"of another cluster":            func(h *Hello) { h.ClusterID = 8 },
		"of another cluster's name":     func(h *Hello) { h.ClusterName = "x" },
		"of one that has no members":    func(h *Hello) { h.Members = nil },
		"of one that is no member":      func(h *Hello) { delete(h.Members, "d") },
		"of one with another directory": func(h *Hello) { h.Incarnation = 5 },
		"of a place that is empty":      func(h *Hello) { h.Name, h.Incarnation = "e", 6 },
		"that leaves this member out":   func(h *Hello) { delete(h.Members, "a") },
		"that names our successor":      func(h *Hello) { h.Members["a"] = storage.MemberID{NodeID: 7, Incarnation: 7} },
		"that empties our place":        func(h *Hello) { h.Members["a"] = storage.MemberID{} },
		"that says nobody's address":    func(h *Hello) { h.Addresses = nil },
		"that lacks one's address":      func(h *Hello) { h.Members["f"] = storage.MemberID{NodeID: 6, Incarnation: 6} },
	} {
		h := newer()
		spoil(h)
		if told := fresh().NewerMembers(h); told != nil {
			t.Errorf("%s: %+v", name, told)
		}
	}
	asleep := New(&Config{InitialCluster: map[string]string{"a": ""}}, self)
	if asleep.NewerMembers(newer()) != nil {
		t.Error("a member that does not know its own log yet listens to others")
	}
}

func setDefaultsOf(cfg *Config) {
	cfg.ClusterName = cmp.Or(cfg.ClusterName, "raftlock")
}

// The incarnations that the others say become their ids in raft, for good.
func TestNoClusterIsMadeOfImpossibleIDs(t *testing.T) {
	for name, id := range map[string]uint64{"none": 0, "reserved": raft.LocalAppendThread, "another's": 2} {
		disk := storage.NewMemoryStorage()
		mine := storage.Identity{Name: "a", ClusterName: "c", Incarnation: 1}
		if _, err := disk.Load(); err != nil {
			t.Fatal(err)
		}
		if err := disk.SaveIdentity(mine); err != nil {
			t.Fatal(err)
		}
		a := New(&Config{Storage: disk, InitialCluster: map[string]string{"a": "a", "b": "b", "c": "c"}}, mine)
		err := a.form(mine, map[string]Hello{
			"b": {Identity: storage.Identity{Name: "b", Incarnation: 2}},
			"c": {Identity: storage.Identity{Name: "c", Incarnation: id}},
		})
		if !errors.Is(err, errNotYet) {
			t.Errorf("%s: got %v, want that the first start waits", name, err)
		}
	}
}

func TestJoinOnlyMemberFormsNoCluster(t *testing.T) {
	for _, joinOnly := range []bool{false, true} {
		a, _, err := Open(&Config{Name: "n1", InitialCluster: map[string]string{"n1": ""}, Storage: storage.NewMemoryStorage(), JoinOnly: joinOnly})
		if err != nil {
			t.Fatal(err)
		}
		if err := a.round(t.Context(), replies{}.of); a.Identity().Started == joinOnly {
			t.Errorf("JoinOnly %t: %+v, %v", joinOnly, a.Identity(), err)
		}
	}
}
