package lockcheck_test

import (
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

// nesting takes locks from left to right. A capital letter stands for a shared lock.
func nesting(names string) lockcheck.Nesting {
	var all []*lockcheck.Grant
	for name := range strings.SplitSeq(names, "") {
		verb := "lock"
		if name != strings.ToLower(name) {
			verb = "share"
		}
		all = append(all, grant(verb, strings.ToLower(name)))
	}
	last := len(all) - 1
	return lockcheck.Nesting{Outer: all[last-1], Inner: all[last], Held: all[:last]}
}

func TestOrder(t *testing.T) {
	for nestings, deadlocks := range map[string]bool{
		"ab ba": true, "ab ab": false, "aa aa": false, "ab bc": false,
		"gab gba": false, "gab hba": true, "Gab Gba": true, "Gab gba": false, "gab ab gba": true,
		"Ab Ba": true, "Ab bA": false, "AB BA": false,
	} {
		var order lockcheck.Order
		var err error
		for names := range strings.FieldsSeq(nestings) {
			err = order.Add(nesting(names))
		}
		if (err != nil) != deadlocks {
			t.Errorf("%s: got %v", nestings, err)
		}
	}
}
