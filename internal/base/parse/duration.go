package parse

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

var withDays = regexp.MustCompile(`^([0-9.]+)d([0-9].*)?$`)

// Duration reads what time.ParseDuration reads. Days of 24 hours may come first, as in "1d12h".
// It ignores spaces and quotes around the text.
func Duration(text string) (time.Duration, error) {
	days, rest := "0", strings.TrimFunc(text, isPadding)
	if parts := withDays.FindStringSubmatch(rest); parts != nil {
		days, rest = parts[1], "0"+parts[2]
	}
	hourPerDay, errDays := time.ParseDuration(days + "h")
	d, err := time.ParseDuration(rest)
	if errDays != nil || err != nil || hourPerDay > (math.MaxInt64-max(d, 0))/24 {
		return 0, fmt.Errorf("%q is not a duration: give a number with a unit, like 500ms, 30s, 1h30m or 6d, below 292 years", text)
	}
	return 24*hourPerDay + d, nil
}
