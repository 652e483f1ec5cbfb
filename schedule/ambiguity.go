package schedule

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// bothDays stands before the day of week if a day must match both day fields.
const bothDays = "+"

// An ambiguity is the refusal of days that cron programs read in two ways.
type ambiguity struct {
	problem  string
	readings [2]reading
	zone     string // what stands before the fields in a spelling
	seconds  bool   // a spelling has all six fields
}

type reading struct {
	meaning string
	fields  []string
}

func (a *ambiguity) Error() string {
	var advice []string
	for _, r := range a.readings {
		if !a.seconds {
			r.fields = r.fields[minute:]
		}
		advice = append(advice, fmt.Sprintf("for %s, write %q", r.meaning, a.zone+strings.Join(r.fields, " ")))
	}
	return a.problem + ": " + strings.Join(advice, "; ")
}

// findAmbiguity takes the fields of a valid expression. It returns nil if they have one reading.
func findAmbiguity(fields []string) *ambiguity {
	if len(fields) != allFields {
		return nil
	}
	withDays := func(ofMonth, ofWeek string) []string {
		spelled := slices.Clone(fields)
		spelled[dayOfMonth], spelled[dayOfWeek] = ofMonth, ofWeek
		return spelled
	}
	ofMonth, ofWeek := fields[dayOfMonth], fields[dayOfWeek]
	weekdays, needsBoth := strings.CutPrefix(ofWeek, bothDays)
	if to7, to6 := nameWeekdays(weekdays, 7), nameWeekdays(weekdays, 6); hasSunday(to7) && !hasSunday(to6) {
		mark := strings.TrimSuffix(ofWeek, weekdays)
		return &ambiguity{problem: fmt.Sprintf("cron programs disagree on whether %q includes Sunday", weekdays), readings: [2]reading{
			{"those days without Sunday, as in robfig/cron", withDays(ofMonth, mark+to6)},
			{"those days with Sunday", withDays(ofMonth, mark+to7)},
		}}
	}
	isAny := func(day string) bool { return day == "*" || day == "?" || day == "*/1" }
	hasStarStep := strings.HasPrefix(ofMonth, "*/") || strings.HasPrefix(ofWeek, "*/")
	if needsBoth || !hasStarStep || isAny(ofMonth) || isAny(ofWeek) {
		return nil
	}
	weekdays = nameWeekdays(weekdays, 7)
	return &ambiguity{problem: fmt.Sprintf("cron programs disagree on how the days %q and %q combine", ofMonth, ofWeek), readings: [2]reading{
		{"days that match both, as in Debian's cron", withDays(ofMonth, bothDays+weekdays)},
		{"days that match either, as in robfig/cron", withDays(strings.ReplaceAll(ofMonth, "*/", "1-31/"), weekdays)},
	}}
}

// nameWeekdays spells a day of week as a list of names. A step without a range ends at lastDay.
func nameWeekdays(text string, lastDay int) string {
	f := fieldAt(dayOfWeek)
	var names []string
	for item := range strings.SplitSeq(text, ",") {
		span, step, hasStep := strings.Cut(f.withoutNames(item), "/")
		if first, err := strconv.Atoi(span); err == nil && hasStep && first < 7 {
			item = fmt.Sprintf("%d-%d/%s", first, lastDay, step)
		} else if !hasStep && strings.Contains(span, "-") {
			item += "/1"
		}
		plain, _ := f.translate(item)
		for day := range strings.SplitSeq(plain, ",") {
			if n, err := strconv.Atoi(day); err == nil {
				day = strings.ToUpper(time.Weekday(n % 7).String()[:3])
			}
			if day != "" && !slices.Contains(names, day) {
				names = append(names, day)
			}
		}
	}
	return strings.Join(names, ",")
}

func hasSunday(names string) bool { return slices.Contains(strings.Split(names, ","), "SUN") }
