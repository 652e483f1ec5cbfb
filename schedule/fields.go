package schedule

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var errFieldCount = errors.New("give five fields (minute, hour, day of month, month, day of week), or a word such as @daily")

// fieldsOf returns all six fields of an expression, or its one word such as @daily. It refuses
// whatever its writer may have meant in another way.
func fieldsOf(words []string, seconds bool) ([]string, error) {
	switch text := strings.Join(words, " "); {
	case len(words) == 1:
		return words, nil
	case strings.Contains(text, ", "), strings.Contains(text, " ,"):
		return nil, errors.New("a space beside a comma begins a new field: remove that space, as in 1,5")
	case hasYear(words):
		return nil, errors.New("it seems to end in a year, which is not supported: remove the year; for work that is due only once, see " + rowsRecipe)
	case slices.ContainsFunc(words, spreadStart.MatchString):
		return nil, errors.New("it has H or ~, which is not supported: give a fixed value, such as a minute from 0 to 59; to spread the starts of many jobs, see " + rowsRecipe)
	case seconds && len(words) != allFields:
		return nil, errors.New("with WithSeconds or --seconds, give six fields: second, minute, hour, day of month, month, day of week")
	case !seconds && len(words) == allFields:
		return nil, errors.New("it has six fields instead of five: if the last is a year, remove it; if the first is the second, pass schedule.WithSeconds, or --seconds to the command")
	case !seconds && len(words) != crontabFields:
		return nil, errFieldCount
	case !seconds:
		words = slices.Insert(words, second, "0")
	}
	if mayCountAsQuartz(words) {
		return nil, fmt.Errorf("the day of week %q is ambiguous, because the ? suggests Quartz, whose Sunday is 1 and not 0: use names, as in MON-FRI, FRI#L or FRI#3", words[dayOfWeek])
	}
	return words, nil
}

// hasYear recognizes the expressions of Quartz and of Amazon EventBridge. The latter have six fields and no
// seconds, so the question mark that one of their day fields must have stands at our hour or month.
func hasYear(words []string) bool {
	switch len(words) {
	case allFields:
		return words[hour] == "?" || words[month] == "?" || year.MatchString(words[dayOfWeek])
	case allFields + 1:
		return strings.HasPrefix(words[allFields], "*") || year.MatchString(words[allFields])
	}
	return false
}

var year = regexp.MustCompile(`\d{4}`)

// spreadStart finds the hashed value of Jenkins, and the random one of OpenBSD's cron.
var spreadStart = regexp.MustCompile(`(?i)(^|,)H($|[,/(])|^[\w,/-]*~[\w,/~-]*$`)

const rowsRecipe = "https://github.com/raftlock/raftlock/blob/main/docs/guides/recipes.md#a-job-for-each-row"

// weekdayNumber finds the numbers that stand for a day, and not for a step or a week of the month.
var weekdayNumber = regexp.MustCompile(`(?:^|[+,-])(\d+)`)

// mayCountAsQuartz reports whether the weekdays have numbers that are valid in Quartz, too, and mean the day before there.
// Quartz needs a question mark as the day of month then, and has no day 0.
func mayCountAsQuartz(fields []string) bool {
	days := weekdayNumber.FindAllStringSubmatch(fields[dayOfWeek], -1)
	hasZero := slices.ContainsFunc(days, func(day []string) bool { return strings.Trim(day[1], "0") == "" })
	return fields[dayOfMonth] == "?" && len(days) > 0 && !hasZero
}
