//go:build linux

package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if os.Getenv(roleVariable) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// It leaves raftlock out, because its first start takes over ten seconds.
func TestTheFloorIsMeasured(t *testing.T) {
	p := plan{systems: []system{{"floor", "floor", os.Args[0]}}, dir: t.TempDir(), duration: 100 * time.Millisecond, loads: []load{{name: "300", rate: 300}}}
	results, err := p.takeTurn(t.Context(), p.systems[0])
	if err != nil {
		t.Fatal(err)
	}
	if r := results[0]; r.cpu <= 0 || r.p50 <= 0 || r.memory <= 0 || r.failed > 0 {
		t.Errorf("got %+v", r)
	}
}

func TestLoadsAreFurnishedUnlessTheyAreBare(t *testing.T) {
	loads, err := parseLoads("300,30+read+bare+disk")
	want := []load{{name: "300", rate: 300}, {name: "30+read+bare+disk", rate: 30, busyDisk: true, bare: true, feature: "read"}}
	if err != nil || !slices.Equal(loads, want) {
		t.Errorf("got %+v, %v", loads, err)
	}
}

func TestBadLoadsAreRefused(t *testing.T) {
	for _, list := range []string{"", "0", "-3", "idle,fast", "+disk", "300+fast"} {
		if _, err := parseLoads(list); err == nil || !strings.Contains(err.Error(), "bad load") {
			t.Errorf("%q: got %v", list, err)
		}
	}
}
