// Package asciijson writes JSON that a text column can store, whatever the database's encoding.
package asciijson

import (
	"encoding/json"
	"fmt"
	"slices"
	"unicode/utf16"
	"unicode/utf8"
)

// Marshal is json.Marshal, but escapes all characters beyond ASCII. Any JSON decoder reads the same value.
func Marshal(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	first := slices.IndexFunc(text, func(b byte) bool { return b >= utf8.RuneSelf })
	if first < 0 {
		return text, err
	}
	escaped := slices.Clip(text[:first])
	for _, r := range string(text[first:]) {
		if r < utf8.RuneSelf {
			escaped = append(escaped, byte(r))
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	return escaped, nil
}
