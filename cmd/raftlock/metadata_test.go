package main

import (
	"io"
	"maps"
	"strings"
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

// Whoever holds a lock chooses its metadata. That must not forge lines, or steer the terminal.
func TestControlCharactersInMetadataAreQuoted(t *testing.T) {
	lock := lockView{Lock: "a", Held: true, Owner: "web-1", Metadata: map[string]string{
		"line": "x\npayroll is free", "\x1b[2J": "\u009b2J", "plain": `say "grüß dich"`,
	}}
	const want = `"\x1b[2J"="\u009b2J" line="x\npayroll is free" plain=say "grüß dich"` + "\n"
	for name, show := range map[string]func(io.Writer, lockView) error{"get": new(getting).print, "watch": new(watching).print} {
		var out strings.Builder
		if err := show(&out, lock); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s prints %q, with the error %v; want %q in it", name, out.String(), err, want)
		}
	}
}
