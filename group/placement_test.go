package group

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/raftlock/raftlock/internal/grouprecord"
)

func busiest(placed map[string]string) int {
	loads := map[string]int{}
	for _, id := range placed {
		loads[id]++
	}
	return slices.Max(slices.Collect(maps.Values(loads)))
}

func moved(before, after map[string]string) (n int) {
	for item, id := range before {
		if after[item] != id {
			n++
		}
	}
	return n
}

func TestBalanceIsEvenAndMovesLittle(t *testing.T) {
	items := numbered("item-", 1000)
	for seed := range 50 {
		ids := numbered(fmt.Sprint("pod-", seed, "-"), 100)
		for _, n := range []int{3, 10, 100} {
			if placed := Balance(items, instances(ids[:n]...)); len(placed) != len(items) || busiest(placed) > 1100/n+1 {
				t.Errorf("seed %d: the busiest of %d has %d of %d", seed, n, busiest(placed), len(placed))
			}
		}
		if n := moved(Balance(items, instances(ids[:10]...)), Balance(items, instances(ids[:11]...))); n > 2*1000/11 {
			t.Errorf("seed %d: %d items move for an eleventh instance", seed, n)
		}
	}
	if n := busiest(Balance(items[:3], instances("a", "b", "c"))); n != 1 {
		t.Errorf("one of three instances has %d of three items", n)
	}
}

// Instances of different versions must agree. A change needs a new hashOfList, too.
func TestPlacementOfVersion1(t *testing.T) {
	items := numbered("", 12)
	placed, got := Balance(items, instances("a", "b", "c")), hashOfList(items)+" "
	for _, item := range items {
		got += placed[item]
	}
	if want := "15c1774cfbc1b9b0 ababacabbccc"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEachItemHasOneClaimAmongThoseWithOneList(t *testing.T) {
	careless := func([]string, []Instance) map[string]string { return map[string]string{"00001": "nobody"} }
	for seed := range uint64(200) {
		dice, all := rand.New(rand.NewPCG(seed, 0)), numbered("", 30)
		lists := [][]string{all, all[:20], all[10:], nil}
		announced, listOf := []grouprecord.Holder{{ID: "announces only"}}, map[string][]string{}
		for _, id := range numbered("i", 1+dice.IntN(6)) {
			listOf[id] = lists[dice.IntN(len(lists))]
			announced = append(announced, grouprecord.Holder{ID: id, List: hashOfList(listOf[id]), Health: grouprecord.Healthy})
		}
		claims := map[[2]string]int{}
		for _, h := range announced[1:] {
			for item := range claimsOf(situation{self: h, items: listOf[h.ID], view: view{instances: announced}, place: []Placement{Balance, careless}[seed%2]}) {
				claims[[2]string{h.List, item}]++
			}
		}
		for _, h := range announced[1:] {
			for _, item := range listOf[h.ID] {
				if n := claims[[2]string{h.List, item}]; n != 1 {
					t.Fatalf("seed %d: %s has %d claims", seed, item, n)
				}
			}
		}
	}
}

func BenchmarkBalance(b *testing.B) {
	items, ids := numbered("item-", 1000), numbered("pod-", 101)
	for _, n := range []int{3, 10, 100} {
		b.Run(fmt.Sprint("instances=", n), func(b *testing.B) {
			var placed map[string]string
			for b.Loop() {
				placed = Balance(items, instances(ids[:n]...))
			}
			b.ReportMetric(float64(busiest(placed)*n)/1000, "busiest/share")
			b.ReportMetric(float64(moved(placed, Balance(items, instances(ids[:n+1]...)))*(n+1))/1000, "moved/share")
		})
	}
}
