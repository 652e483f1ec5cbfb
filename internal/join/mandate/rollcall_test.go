package mandate

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestRollCallOfVersion1(t *testing.T) {
	want := recordOf(200, 9)
	want.RollCall = RollCall{}.with(Caller{11, "10.0.0.1:7101"}).with(Caller{12, "10.0.0.2:7101"})
	fixture, _ := os.ReadFile("testdata/rollcall-version1.json")
	if got, err := OpenRecord(fixture, nil); !reflect.DeepEqual(got, want) || !bytes.Equal(sealed(t, want, nil), bytes.TrimSpace(fixture)) {
		t.Errorf("the format has changed (%v):\n%s", err, sealed(t, want, nil))
	}
}

func TestMemberContactsOnlyThoseBehindItsOwnEntry(t *testing.T) {
	call := RollCall{}.with(Caller{1, "a"}).with(Caller{2, "b"}).with(Caller{3, "c"}).with(Caller{2, "moved"})
	for process, want := range map[uint64][]string{1: {"b", "c", "moved"}, 2: {"c"}, 3: {"moved"}, 4: nil} {
		if got := call.Behind(process); !slices.Equal(got, want) {
			t.Errorf("process %d contacts %q, want %q", process, got, want)
		}
	}
	if call.Version++; call.Behind(1) != nil {
		t.Error("an unknown version leads to others")
	}
}

func TestRollCallKeepsTheLatestProcesses(t *testing.T) {
	var call RollCall
	for n := range uint64(100) {
		call = call.with(Caller{n, fmt.Sprint(n)})
	}
	if len(call.Members) != maxCallers || !slices.Equal(call.Behind(98), []string{"99"}) {
		t.Errorf("%+v", call)
	}
}

func TestOnlyAMemberOfASilentIntactRecordAnswersTheRollCall(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*process)
		entries int
	}{
		"a voter":            {func(*process) {}, 1},
		"no log":             {func(p *process) { p.situation.Seat, p.member = 0, Member{} }, 0},
		"another generation": {func(p *process) { p.situation.Generation, p.member.Generation = 100, 100 }, 0},
		"another database":   {func(p *process) { p.situation.HasOtherStore = true }, 0},
		"another primary":    {func(p *process) { p.primary = "b" }, 0},
	} {
		p := newProcess(recordOf(200, 9), 0).becomeVoter()
		c.change(p)
		written := p.record.WriteID()
		if p.run(8 * time.Second); len(p.record.RollCall.Members) > 0 {
			t.Errorf("%s: it has not waited for three renewals", name)
		}
		if p.run(30 * time.Second); len(p.record.RollCall.Members) != c.entries || p.record.WriteID() != written {
			t.Errorf("%s: %+v", name, p.record)
		}
	}
}
