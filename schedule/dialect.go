package schedule

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The places of the fields in an expression with seconds.
const (
	second = iota
	minute
	hour
	dayOfMonth
	month
	dayOfWeek
	allFields
	crontabFields = allFields - 1 // without the second
)

// unquote removes what files and variables leave around a value.
func unquote(text string) string {
	text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	if last := len(text) - 1; last > 0 && text[0] == text[last] && (text[0] == '"' || text[0] == '\'') {
		return strings.TrimSpace(text[1:last])
	}
	return text
}

// cutZone takes CRON_TZ=zone or TZ=zone off an expression. zone is nil if it has neither.
func cutZone(text string) (zone *time.Location, rest string, err error) {
	first, rest, _ := strings.Cut(strings.Join(strings.Fields(text), " "), " ")
	name, found := strings.CutPrefix(strings.TrimPrefix(first, "CRON_"), "TZ=")
	if !found {
		return nil, text, nil
	}
	if zone, err = time.LoadLocation(unquote(name)); err != nil || unquote(name) == "" {
		return nil, "", fmt.Errorf("the time zone %q is not known: give a name such as Europe/Berlin; without zone files, a Go program must import time/tzdata", name)
	}
	return zone, rest, nil
}

// translate rewrites the forms that the parser refuses or misreads. It leaves wrong ones to the parser.
func translate(fields []string) (plain, warnings []string) {
	if len(fields) != allFields {
		return fields, nil
	}
	for place, text := range fields {
		if place == dayOfWeek {
			text = strings.TrimPrefix(text, bothDays)
		}
		items := strings.Split(text, ",")
		for i, item := range items {
			var warning string
			if items[i], warning = fieldAt(place).translate(item); warning != "" {
				warnings = append(warnings, fmt.Sprintf("%q %s", item, warning))
			}
		}
		plain = append(plain, strings.Join(items, ","))
	}
	return plain, warnings
}

// field is the range of one field. In the day of week, 0 and 7 are both Sunday.
type field struct{ place, low, high int }

func fieldAt(place int) field {
	return field{place, []int{0, 0, 0, 1, 1, 0}[place], []int{59, 59, 23, 31, 12, 7}[place]}
}

// forms says what the field takes, for an error.
func (f field) forms() string {
	special := map[int]string{dayOfMonth: ", L, 15W", month: ", JAN to DEC", dayOfWeek: ", SUN to SAT, MON#1, FRI#L"}
	return fmt.Sprintf("*, %d to %d%s, or a list (1,3), range (1-5) or step (*/2)", f.low, f.high, special[f.place])
}

// translate rewrites one item of a list.
func (f field) translate(item string) (plain, warning string) {
	item = f.withoutNames(item)
	if f.place == dayOfWeek && len(item) == 2 && item[1] == 'L' {
		return item[:1] + "#L", ""
	}
	span, stepText, _ := strings.Cut(item, "/")
	step, err := strconv.Atoi(stepText)
	first, last, ok := f.bounds(span)
	if err != nil || step < 1 || !ok || step == 1 && (span == "*" || span == "?") {
		return item, ""
	}
	cycle := f.high - f.low + 1
	if f.place == dayOfWeek {
		cycle = 7
	}
	if last < first {
		last += cycle
	}
	var values []string
	for n := range (last-first)/step + 1 {
		values = append(values, strconv.Itoa((first+n*step-f.low)%cycle+f.low))
	}
	if step > cycle {
		warning = fmt.Sprintf("means only %d, because a step ends with its field; for a longer interval, use @every", first)
	}
	return strings.Join(values, ","), warning
}

var word = regexp.MustCompile(`[[:alnum:]]+`)

// withoutNames replaces the full and short names of months and days by their numbers. An L may follow them.
func (f field) withoutNames(item string) string {
	if f.place < month {
		return item
	}
	return word.ReplaceAllStringFunc(strings.ToUpper(item), func(text string) string {
		for n := f.low; n <= f.high; n++ {
			name := strings.ToUpper(time.Weekday(n % 7).String())
			if f.place == month {
				name = strings.ToUpper(time.Month(n).String())
			}
			switch text {
			case name, name[:3]:
				return strconv.Itoa(n)
			case name + "L", name[:3] + "L":
				return strconv.Itoa(n) + "L"
			}
		}
		return text
	})
}

// bounds reads what stands before a step. A single number runs to the end of the field.
func (f field) bounds(span string) (first, last int, ok bool) {
	if span == "*" || span == "?" {
		return f.low, f.high, true
	}
	from, to, isRange := strings.Cut(span, "-")
	if !isRange {
		to = strconv.Itoa(f.high)
	}
	first, errFirst := strconv.Atoi(from)
	last, errLast := strconv.Atoi(to)
	return first, last, errFirst == nil && errLast == nil && min(first, last) >= f.low && max(first, last) <= f.high
}
