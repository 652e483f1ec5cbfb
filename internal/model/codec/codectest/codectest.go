// Package codectest helps to test formats that must never change.
package codectest

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/model/codec"
)

// Case is a value and its bytes.
type Case struct {
	Name   string
	Bytes  []byte
	Decode func([]byte) (any, error)
	Want   any
}

// CompareGolden compares the bytes of the cases with a file of lines "name hex". It also
// decodes the file's bytes and compares the values. With rewrite it writes the file first.
func CompareGolden(t *testing.T, path string, cases []Case, rewrite bool) {
	t.Helper()
	if rewrite {
		writeGolden(t, path, cases)
	}
	golden := ReadGolden(t, path)
	if len(golden) != len(cases) {
		t.Errorf("%s has %d cases, want %d", path, len(golden), len(cases))
	}
	for _, c := range cases {
		if !bytes.Equal(c.Bytes, golden[c.Name]) {
			t.Errorf("%s: %s is written as %x, was %x", path, c.Name, c.Bytes, golden[c.Name])
		}
		if got, err := c.Decode(golden[c.Name]); err != nil || !reflect.DeepEqual(got, c.Want) {
			t.Errorf("%s: %s reads as %+v (%v), want %+v", path, c.Name, got, err, c.Want)
		}
	}
}

// ReadGolden returns the bytes in such a file, by name.
func ReadGolden(tb testing.TB, path string) map[string][]byte {
	tb.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		tb.Fatal(err)
	}
	golden := map[string][]byte{}
	for line := range strings.Lines(string(text)) {
		name, digits, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || strings.HasPrefix(line, "#") {
			continue
		}
		if golden[name], err = hex.DecodeString(digits); err != nil {
			tb.Fatalf("%s: %s: %v", path, name, err)
		}
	}
	return golden
}

func writeGolden(t *testing.T, path string, cases []Case) {
	t.Helper()
	var lines []string
	for _, c := range cases {
		lines = append(lines, fmt.Sprintf("%s %x\n", c.Name, c.Bytes))
	}
	slices.Sort(lines) // so a diff shows only what has changed
	text := "# name, bytes: see codec.go for the fields and codec_test.go for the values\n" + strings.Join(lines, "")
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// RequireKnownError fails unless a decoder's error says either that the bytes are
// malformed, or that a newer version wrote them.
func RequireKnownError(t *testing.T, err error) {
	t.Helper()
	if errors.Is(err, codec.ErrMalformed) == errors.Is(err, codec.ErrUnknownFormat) {
		t.Fatalf("neither malformed nor unknown: %v", err)
	}
}
