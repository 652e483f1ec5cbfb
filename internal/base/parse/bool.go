package parse

import (
	"fmt"
	"strings"
)

// Bool reads what strconv.ParseBool reads, and yes, no, on and off, in any case.
// It ignores spaces and quotes around the text.
func Bool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimFunc(text, isPadding)) {
	case "1", "t", "true", "yes", "on":
		return true, nil
	case "0", "f", "false", "no", "off":
		return false, nil
	}
	return false, fmt.Errorf("%q is not true or false", text)
}
