package asciijson

import (
	"encoding/json"
	"testing"
)

func TestTextIsASCIIAndKeepsItsValue(t *testing.T) {
	for text, want := range map[string]string{
		"plain":       `"plain"`,
		"can’t, für":  `"can\u2019t, f\u00fcr"`,
		`\é`:          `"\\\u00e9"`,
		"🔒\x00\uFFFD": `"\ud83d\udd12\u0000\ufffd"`,
	} {
		got, err := Marshal(text)
		var back string
		if err != nil || string(got) != want || json.Unmarshal(got, &back) != nil || back != text {
			t.Errorf("%q is written as %s, and read as %q: %v", text, got, back, err)
		}
	}
	if _, err := Marshal(func() {}); err == nil {
		t.Error("a function is marshalled")
	}
}
