package view

import (
	"io"
	"strings"
	"testing"
)

func TestJSONCannotSteerTheTerminal(t *testing.T) {
	for _, write := range []func(io.Writer, any) error{PrintJSON, PrintJSONLine} {
		var out strings.Builder
		err := write(&out, "ä<\x1b\x7f\\\u009b\u202e")
		if want := `"ä<\u001b\u007f\\\u009b\u202e"` + "\n"; err != nil || out.String() != want {
			t.Errorf("got %q, %v; want %q", &out, err, want)
		}
	}
}
