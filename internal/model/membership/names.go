package membership

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// BadName says what is wrong with a member's or cluster's name, or "".
func BadName(name string) string {
	switch {
	case name == "":
		return "is required"
	case len(name) > maxNameBytes:
		return fmt.Sprintf("has %d bytes, at most %d are allowed", len(name), maxNameBytes)
	case !utf8.ValidString(name):
		return "is not UTF-8"
	case strings.ContainsFunc(name, unicode.IsControl):
		return "has control characters"
	}
	return ""
}

// NameList is names as an error shows them.
func NameList(names []string) string {
	return "[" + strings.Join(names, ", ") + "]"
}

const maxNameBytes = 64

// MaxAddressBytes bounds a peer address.
const MaxAddressBytes = 512

// Names lists names in order.
func Names[V any](members map[string]V) []string {
	return slices.Sorted(maps.Keys(members))
}
