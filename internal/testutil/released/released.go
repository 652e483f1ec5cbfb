package released

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Each runs a subtest for each sample, of any release, whose name matches a pattern. There must be one.
func Each(t *testing.T, pattern string, test func(t *testing.T, file string)) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("testdata", "*", pattern))
	if len(files) == 0 {
		t.Fatalf("no sample %s (%v): run make compat-record", pattern, err)
	}
	for _, file := range files {
		t.Run(file, func(t *testing.T) { test(t, file) })
	}
}

// Read returns the contents of a sample.
func Read(t *testing.T, file string) []byte {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// RoundTrip decodes a JSON sample into value, and returns the encoding of that. The encoding must
// have each key of the sample with the same value. It may have more keys, which a release ignores.
func RoundTrip(t *testing.T, file string, value any) []byte {
	t.Helper()
	sample := Read(t, file)
	decode(t, sample, value)
	written, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	var got, want any
	decode(t, written, &got)
	decode(t, sample, &want)
	if !contains(got, want) {
		t.Errorf("a released key is lost or changed:\n got %s\nwant %s", written, sample)
	}
	return written
}

func decode(t *testing.T, text []byte, value any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(value); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
}

func contains(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		for key := range want {
			value, found := object[key]
			ok = ok && found && contains(value, want[key])
		}
		return ok
	case []any:
		list, ok := got.([]any)
		return ok && slices.EqualFunc(list, want, contains)
	}
	return got == want
}
