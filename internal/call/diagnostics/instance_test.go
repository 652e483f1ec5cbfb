package diagnostics

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestInstanceNameFitsIntoAGeneratedID(t *testing.T) {
	const unique = "ABCDEFGH234567AB12345"
	for _, host := range []string{"vm", strings.Repeat("é", 32)} {
		for _, name := range []string{"web-1", "a@b", strings.Repeat("n", 64)} {
			id := WithInstance("mutex-keep-"+host+"-4711-"+unique, name)
			if InstanceIn(id) != name || len(id) > maxID || !utf8.ValidString(id) || !strings.HasPrefix(id, "mutex-keep-") || !strings.Contains(id, unique) {
				t.Errorf("the ID for %q is %q", name, id)
			}
		}
	}
	if id := WithInstance(unique, "billing::web"); id != unique {
		t.Errorf("%q would count for an identity", id)
	}
}

func TestShortNameKeepsOtherIDsAndIdentities(t *testing.T) {
	for id, want := range map[string]string{
		"vm-1-ABCDEFGH234567AB@web-1":          "web-1",
		"::vm-1-ABCDEFGH234567AB@web-1":        "web-1",
		"billing::vm-1-ABCDEFGH234567AB@web-1": "billing::web-1",
		"cron@example.com":                     "cron@example.com",
	} {
		if got := ShortName(id); got != want {
			t.Errorf("%q is shown as %q, want %q", id, got, want)
		}
	}
}
