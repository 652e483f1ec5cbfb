package membership

import (
	"errors"
	"reflect"
	"testing"
)

// threeMembers are two voters and a place that waits.
func threeMembers() *Roster {
	return &Roster{Index: 7, Members: []Member{
		{Name: "a", Since: 1, Node: 11, Incarnation: 11, Voter: true},
		{Name: "b", Since: 1, Node: 12, Incarnation: 12, Voter: true},
		{Name: "c", Since: 7, Address: "there"},
	}}
}

func TestRosterApply(t *testing.T) {
	bound := threeMembers()
	bound.Members[2].Node, bound.Members[2].Incarnation = 13, 13
	alone := &Roster{Index: 1, Members: threeMembers().Members[:1]}
	for name, c := range map[string]struct {
		was    *Roster
		change Change
		fits   bool
		want   []Member // as it is after a change that fits
	}{
		"add": {threeMembers(), Change{Kind: Add, Name: "bb", Address: "x"}, true, []Member{
			threeMembers().Members[0], threeMembers().Members[1], {Name: "bb", Since: 9, Address: "x"}, threeMembers().Members[2]}},
		"add one that exists":        {threeMembers(), Change{Kind: Add, Name: "c", Address: "there"}, false, nil},
		"remove":                     {threeMembers(), Change{Kind: Remove, Name: "a", Since: 1, Node: 11}, true, threeMembers().Members[1:]},
		"remove an empty place":      {threeMembers(), Change{Kind: Remove, Name: "c", Since: 7}, true, threeMembers().Members[:2]},
		"remove nobody":              {threeMembers(), Change{Kind: Remove, Name: "d", Since: 1, Node: 11}, false, nil},
		"remove of another tenancy":  {threeMembers(), Change{Kind: Remove, Name: "a", Since: 2, Node: 11}, false, nil},
		"remove of another node":     {threeMembers(), Change{Kind: Remove, Name: "a", Since: 1, Node: 12}, false, nil},
		"remove one who came":        {bound, Change{Kind: Remove, Name: "c", Since: 7}, false, nil},
		"remove the last that votes": {alone, Change{Kind: Remove, Name: "a", Since: 1, Node: 11}, false, nil},
		"replace the last":           {alone, Change{Kind: Replace, Name: "a", Since: 1, Node: 11}, false, nil},
		"replace": {threeMembers(), Change{Kind: Replace, Name: "b", Since: 1, Node: 12}, true, []Member{
			threeMembers().Members[0], {Name: "b", Since: 9}, threeMembers().Members[2]}},
		"bind":                          {threeMembers(), Change{Kind: Bind, Name: "c", Since: 7, Node: 13}, true, bound.Members},
		"bind a second":                 {bound, Change{Kind: Bind, Name: "c", Since: 7, Node: 14}, false, nil},
		"bind one that is there":        {threeMembers(), Change{Kind: Bind, Name: "c", Since: 7, Node: 12}, false, nil},
		"bind nobody":                   {threeMembers(), Change{Kind: Bind, Name: "c", Since: 7}, false, nil},
		"promote one that has not come": {threeMembers(), Change{Kind: Promote, Name: "c", Since: 7}, false, nil},
		"promote one that votes":        {threeMembers(), Change{Kind: Promote, Name: "a", Since: 1, Node: 11}, false, nil},
		"demote": {threeMembers(), Change{Kind: Demote, Name: "b", Since: 1, Node: 12}, true, []Member{
			threeMembers().Members[0], {Name: "b", Since: 1, Node: 12, Incarnation: 12}, threeMembers().Members[2]}},
		"demote a learner":               {bound, Change{Kind: Demote, Name: "c", Since: 7, Node: 13}, false, nil},
		"demote the last that votes":     {alone, Change{Kind: Demote, Name: "a", Since: 1, Node: 11}, false, nil},
		"promote one of another tenancy": {bound, Change{Kind: Promote, Name: "c", Since: 6, Node: 13}, false, nil},
	} {
		was := *c.was
		kept := append([]Member(nil), c.was.Members...)
		next, err := was.Apply(&c.change, 9)
		switch {
		case c.fits != (err == nil) || !c.fits && !errors.Is(err, errNoFit):
			t.Errorf("%s: %v", name, err)
		case c.fits && (next.Index != 9 || !reflect.DeepEqual(next.Members, c.want)):
			t.Errorf("%s: %+v, want %+v", name, next, c.want)
		case c.fits && next.Hash() == was.Hash():
			t.Errorf("%s leaves the hash as it was", name)
		}
		if !reflect.DeepEqual(kept, was.Members) {
			t.Errorf("%s changes the roster itself", name)
		}
	}
	next, err := bound.Apply(&Change{Kind: Promote, Name: "c", Since: 7, Node: 13}, 9)
	if err != nil || next.Voters() != 3 {
		t.Errorf("promote: %v, %v", next, err)
	}
}
