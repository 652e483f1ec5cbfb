package main

import (
	"maps"
	"testing"

	"github.com/spf13/cobra"
)

func TestMetadataIsTakenAsGiven(t *testing.T) {
	for arg, want := range map[string]map[string]string{
		`q=say "hi"`:          {"q": `say "hi"`},
		`q="hi"`:              {"q": `"hi"`},
		`q=a="b"`:             {"q": `a="b"`},
		`j={"a":"x=1","b":2}`: {"j": `{"a":"x=1","b":2}`},
		"url=/?ids=1,2":       {"url": "/?ids=1,2"},
		"why=this, and that":  {"why": "this, and that"},
		"text=a=b\nc":         {"text": "a=b\nc"},
		"text=a\n":            {"text": "a\n"},
		"empty=":              {"empty": ""},
		"a=1,b=2":             {"a": "1", "b": "2"},
		`"dn=cn=a,dc=b",c=3`:  {"dn": "cn=a,dc=b", "c": "3"},
		"no pair":             nil,
		"":                    nil,
	} {
		for _, cmd := range []*cobra.Command{lockCommand(), onceCommand(), lsCommand()} {
			err := cmd.ParseFlags([]string{"--metadata", "first=1", "--metadata", arg})
			if (err != nil) != (want == nil) {
				t.Errorf("%s --metadata %q: %v", cmd.Name(), arg, err)
			} else if want != nil {
				want["first"] = "1"
				if got := *cmd.Flag("metadata").Value.(*metadataFlag); !maps.Equal(got, want) {
					t.Errorf("%s --metadata %q gives %q", cmd.Name(), arg, got)
				}
			}
		}
	}
}
