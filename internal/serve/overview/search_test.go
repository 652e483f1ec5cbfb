package overview_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestSearchIgnoresCaseAndOuterSpacesAndFindsHolders(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("shop/Inventory", "web-1", time.Hour, 0)
		s.hold("Äpfel", "vm-8641-AAAAAZOEAAAAAAAA@pod-7", time.Hour, 0)
		s.hold("a", "inventory-worker", time.Hour, 0)
		for search, want := range map[string]string{
			"inventory ": "shop/Inventory a", " INVENTORY": "shop/Inventory a", "SHOP/*y": "shop/Inventory", "äPF": "Äpfel",
			"WEB-1": "shop/Inventory", "vm-8641": "Äpfel", "pod-?": "Äpfel", "vm-8641-AAAAAZOEAAAAAAAA@pod-7": "Äpfel", "zoe": "", "(\xff": "",
		} {
			var got []string
			v := s.read(search)
			for _, l := range v.Locks {
				got = append(got, l.Name)
			}
			if strings.Join(got, " ") != want || int(v.Matching) != len(got) || len(v.Findings) > 0 {
				s.Errorf("%q finds %q of %d, want %q; %v", search, got, v.Matching, want, v.Findings)
			}
		}
	})
}

func TestSearchForTheWholeNameShowsAllClients(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("queue", "web-1", time.Hour, 15)
		for i := range 15 {
			req := &client.AcquireRequest{LockID: "shared", ClientID: fmt.Sprint("reader-", i), RequestID: "r", Weight: 1, Limit: client.Unlimited}
			if _, err := s.Client().Acquire(s.Context(), req); err != nil {
				s.Fatal(err)
			}
		}
		if v := s.read(""); len(v.Locks[0].Queue) != 10 || len(v.Locks[1].OtherHolders) != 9 {
			s.Errorf("without a search: %+v", v.Locks)
		}
		if waiters, holders := s.read("queue").Locks[0].Queue, s.read("shared").Locks[0].OtherHolders; len(waiters) != 15 || len(holders) != 14 {
			s.Errorf("%v and %v", waiters, holders)
		}
		if v := s.read("reader-14"); len(v.Locks) != 1 {
			s.Errorf("a search for the last holder finds %+v", v.Locks)
		}
	})
}
