package sqldriver

import (
	"regexp"
	"strings"
)

// These only tell where faults should aim, so they may misread a literal.
var (
	comments    = regexp.MustCompile(`--.*|(?s:/\*.*?\*/)`)
	rowLocks    = regexp.MustCompile(`(?i)\bfor\s+(no\s+key\s+)?update\b`)
	changesRows = regexp.MustCompile(`(?i)\b(insert|update|delete|merge|into)\b`)
	queries     = regexp.MustCompile(`(?i)^[\s(]*(select|with|values|table)\b`)
	calls       = regexp.MustCompile(`(?i)^\s*select\s+(\*\s+from\s+)?[\w.]+\s*\(`)
	computes    = regexp.MustCompile(`(?i)^\s*select\s+(count|sum|min|max|avg|exists|coalesce|cast|distinct|now)\b`)
	ofSession   = regexp.MustCompile(`(?i)^\s*($|(show|explain|set|reset|discard|pragma|begin|start|savepoint|release|rollback|lock|listen|unlisten)\b)`)
)

// MayWrite judges one statement, or several with semicolons between them. A SELECT of a function
// may write. A statement that concerns only its session does not.
func MayWrite(text string) bool {
	for statement := range strings.SplitSeq(comments.ReplaceAllString(text, " "), ";") {
		switch {
		case ofSession.MatchString(statement):
		case !queries.MatchString(statement), changesRows.MatchString(rowLocks.ReplaceAllString(statement, "")):
			return true
		case calls.MatchString(statement) && !computes.MatchString(statement):
			return true
		}
	}
	return false
}
