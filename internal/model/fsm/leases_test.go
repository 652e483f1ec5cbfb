package fsm

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestLeasesBoundEveryLockAndKeepTheLongestByName(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	var halves [2]Leases
	want := map[string]time.Duration{}
	add := func(lock string, length time.Duration) {
		halves[dice.IntN(2)].Add(lock, length)
		want[lock] = max(want[lock], length)
	}
	add("export", 24*time.Hour)
	add("invalid \xff", time.Second)
	add(strings.Repeat("<", 200), 2*time.Second)
	for range 1000 {
		add(fmt.Sprint(dice.IntN(200)), time.Duration(dice.IntN(600))*time.Second)
		both := halves[0].Covering(halves[1])
		for lock, length := range want {
			if both.Of(lock) < length {
				t.Fatalf("%q has %v, want %v", lock, both.Of(lock), length)
			}
		}
		if len(both.ByName) > MaxNamedLeases || both.Others > 10*time.Minute || both.Longest() != 24*time.Hour {
			t.Fatalf("%+v", both)
		}
	}
}
