package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/parse"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	allHours = 1<<24 - 1
	// searchYears covers the longest gap between two due times: that between two fifth Mondays of February.
	searchYears = 40
	maxNext     = 10_000
	utcOffset   = "+00:00"
)

// expression is a parsed cron expression in a time zone. Its times are whole seconds.
type expression struct {
	text     string // as a record shows it
	location *time.Location
	every    int64 // seconds; zero if fields is set
	fields   *cron.SpecSchedule
	warnings []string
}

// Next returns the next n due times of an expression after the given time, in the expression's time
// zone. n must be between 1 and 10 000. All options except [WithLocation] and [WithSeconds] are
// ignored. For invalid input, the error wraps [client.ErrInvalidArgument].
func Next(expression string, after time.Time, n int, opts ...Option) ([]time.Time, error) {
	e, err := optionsOf(opts).parse(expression)
	if err != nil {
		return nil, err
	}
	if n < 1 || n > maxNext {
		return nil, fmt.Errorf("%w: the count %d must be 1 to %d", client.ErrInvalidArgument, n, maxNext)
	}
	times := make([]time.Time, n)
	for i := range times {
		after = e.next(after)
		times[i] = after.In(e.location)
	}
	return times, nil
}

// Warnings explains the parts of a valid expression that people often misread. Run logs them. A step
// larger than its field, such as */90 for minutes, matches only minute 0. Use "@every 90m".
// An interval of whole days ignores its time zone.
func Warnings(expression string) []string {
	for _, opts := range [][]Option{nil, {WithSeconds()}} {
		if e, err := optionsOf(opts).parse(expression); err == nil {
			return e.warnings
		}
	}
	return nil
}

// parse reads an expression as people write it, perhaps in quotes and with a zone.
func (o options) parse(text string) (e *expression, err error) {
	zone, rest, err := cutZone(unquote(text))
	switch {
	case err != nil:
	case o.location == nil:
		err = errors.New("the location must not be nil")
	case zone != nil && o.hasLocation && zone.String() != o.location.String():
		err = fmt.Errorf("its time zone is %s, but the option says %s; give only one", zone, o.location)
	default:
		e, err = parseExpression(unquote(rest), cmp.Or(zone, o.location), o.seconds)
	}
	if a, ok := errors.AsType[*ambiguity](err); ok && zone != nil {
		a.zone = "CRON_TZ=" + zone.String() + " "
	}
	if err != nil {
		return nil, fmt.Errorf("%w: expression %q: %w", client.ErrInvalidArgument, text, err)
	}
	return e, nil
}

func parseExpression(text string, location *time.Location, seconds bool) (*expression, error) {
	words := strings.Fields(text)
	text = strings.Join(words, " ")
	e := &expression{text: jobrecord.Text(text + " (" + zoneName(location) + ")"), location: location}
	if interval, ok := strings.CutPrefix(text, "@every "); ok {
		d, err := parse.Duration(interval)
		if err != nil || d <= 0 || d%time.Second != 0 {
			return nil, fmt.Errorf("the interval %q must be a positive number of whole seconds, such as 90s or 5m", interval)
		}
		e.every = int64(d / time.Second)
		if january, july := offsetsOf(location); d%(24*time.Hour) == 0 && (january != utcOffset || july != utcOffset) {
			e.warnings = []string{fmt.Sprintf(`%q ignores the time zone %s, and is due at midnight in UTC; `+
				`for a local hour, use fields, as in "0 0 * * *" or "0 0 * * MON,THU"`, text, location)}
		}
		return e, nil
	}
	if strings.Contains(text, "TZ=") {
		return nil, errors.New("give the time zone once, before the fields")
	}
	words, err := fieldsOf(words, seconds)
	if err != nil {
		return nil, err
	}
	if hasStrayPlus(words) {
		return nil, errors.New(`"+" may stand only at the start of the day of week, where it selects days that match both day fields, as in "0 8 1-7 * +MON,TUE"`)
	}
	parser := cron.MustNewParser(cron.Second | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.DowOrDom | cron.Extended).WithMaxSearchYears(searchYears)
	var plain []string
	plain, e.warnings = translate(words)
	parsed, err := parser.Parse(strings.Join(plain, " "))
	if err != nil || slices.ContainsFunc(words, isEmptyList) || slices.ContainsFunc(words, rangeFromAny.MatchString) {
		return nil, nameField(parser, words, plain, err)
	}
	if e.fields, _ = parsed.(*cron.SpecSchedule); e.fields == nil {
		return nil, errors.New("it has no due times")
	}
	if a := findAmbiguity(words); a != nil {
		a.seconds = seconds
		return nil, a
	}
	if len(words) == allFields && strings.HasPrefix(words[dayOfWeek], bothDays) {
		e.fields.DowOrDom = false
	}
	if e.next(time.Unix(0, 0)).IsZero() {
		return nil, errors.New("the day of month does not exist in that month, or never has that day of week")
	}
	return e, nil
}

// zoneName tells zones apart, so that another zone counts as another schedule. Go calls the zone of
// /etc/localtime "Local", whichever it is.
func zoneName(location *time.Location) string {
	name := location.String()
	if name != "Local" && name != "" {
		return name
	}
	january, july := offsetsOf(location)
	return strings.TrimSpace(name + " " + strings.Join(slices.Compact([]string{january, july}), "/"))
}

// offsetsOf returns a zone's offsets in both seasons. The year is fixed, so that they are the same at each start.
func offsetsOf(location *time.Location) (january, july string) {
	in := func(month time.Month) string {
		return time.Date(2026, month, 15, 0, 0, 0, 0, location).Format("-07:00")
	}
	return in(time.January), in(time.July)
}

// rangeFromAny finds a slip such as *-30 for */30. The parser ignores what follows the dash.
var rangeFromAny = regexp.MustCompile(`[*?]-`)

// hasStrayPlus finds a mark that the parser would ignore, or take for a sign.
func hasStrayPlus(words []string) bool {
	for place, word := range words {
		if place == dayOfWeek {
			word = strings.TrimPrefix(word, bothDays)
		}
		if strings.Contains(word, bothDays) {
			return true
		}
	}
	return false
}

// isEmptyList finds a field that the parser accepts, and that matches no time.
func isEmptyList(field string) bool { return strings.Trim(field, ","+bothDays) == "" }

// nameField finds the field that has caused err, by parsing each one alone.
func nameField(parser cron.Parser, words, plain []string, err error) error {
	names := []string{"second", "minute", "hour", "day of month", "month", "day of week"}
	if len(words) != len(names) {
		return errFieldCount
	}
	for i, name := range names {
		if isEmptyList(words[i]) {
			return fmt.Errorf("the %s %q has no value", name, words[i])
		}
		alone := slices.Repeat([]string{"*"}, len(names))
		alone[i] = plain[i]
		if _, err := parser.Parse(strings.Join(alone, " ")); err != nil || rangeFromAny.MatchString(words[i]) { // its text quotes the translation, and strconv
			return fmt.Errorf("the %s %+q is wrong: give %s", name, words[i], fieldAt(i).forms())
		}
	}
	return err
}

// next returns the first due time after t. The parser's Next gets only times in UTC: in a zone
// whose clocks jump at midnight, it would skip that day.
func (e *expression) next(t time.Time) time.Time {
	if e.every > 0 {
		return time.Unix((t.Unix()/e.every+1)*e.every, 0) // counted from 1970, so that all instances agree
	}
	if e.fields.Hour&allHours == allHours {
		return e.nextInRealHours(t)
	}
	// In UTC, each reading of a wall clock exists exactly once.
	for wall := e.fields.Next(t.UTC().Add(e.offset(t))); !wall.IsZero(); wall = e.fields.Next(wall) {
		if due := e.reaches(wall); due.After(t) {
			return due
		}
	}
	return time.Time{}
}

// nextInRealHours searches one period of the zone after the other, each with its own offset.
func (e *expression) nextInRealHours(t time.Time) time.Time {
	for from := t; ; {
		offset := e.offset(from)
		wall := e.fields.Next(t.UTC().Add(offset))
		if wall.IsZero() {
			return wall
		}
		_, end := from.In(e.location).ZoneBounds()
		if !end.IsZero() && !end.After(from) { // package time can end a leap year a day early
			end = from.Add(24 * time.Hour)
		}
		if due := wall.Add(-offset); end.IsZero() || due.Before(end) {
			return due
		}
		from, t = end, end.Add(-time.Second)
	}
}

// reaches returns the first instant at which the zone's clocks show wall, or jump over it.
func (e *expression) reaches(wall time.Time) time.Time {
	before, after := e.offset(wall.AddDate(0, 0, -1)), e.offset(wall.AddDate(0, 0, 1))
	for _, offset := range []time.Duration{before, after} {
		if t := wall.Add(-offset); e.offset(t) == offset {
			return t
		}
	}
	jump, _ := wall.Add(-before).In(e.location).ZoneBounds()
	return jump
}

func (e *expression) offset(t time.Time) time.Duration {
	_, seconds := t.In(e.location).Zone()
	return time.Duration(seconds) * time.Second
}

// newest returns the last due time up to now, given an earlier one. It bisects, because
// millions may lie between them.
func (e *expression) newest(due, now time.Time) time.Time {
	for end := now; !e.next(due).After(now); {
		middle := due.Add(end.Sub(due) / 2)
		if next := e.next(middle); next.After(now) {
			end = middle
		} else {
			due = next
		}
	}
	return due
}
