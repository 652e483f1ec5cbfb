package input

import (
	"strings"
	"unicode"
)

// WithoutIdentity is the ClientID of an owner that may be the caller. A member with a policy
// hides the caller's identity, except before a ClientID that contains "::".
func WithoutIdentity(owner string) string {
	if _, clientID, _ := strings.Cut(owner, "::"); strings.Contains(clientID, "::") {
		return clientID
	}
	return owner
}

// Printable drops what a ClientID may not contain and keeps at most limit
// bytes of the rest, never a part of a character.
func Printable(s string, limit int) string {
	if len(s) <= limit && plain(s) {
		return s
	}
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, strings.ToValidUTF8(s, ""))
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "")
}
