package schedule

import (
	"strings"
	"testing"
	"time"
)

func TestDueTimes(t *testing.T) {
	const layout = "2006-01-02T15:04Z07:00"
	for _, c := range []struct{ name, text, zone, times string }{
		{"interval", "@every 5m", "UTC", "2026-01-01T00:03Z 2026-01-01T00:05Z 2026-01-01T00:10Z"},
		{"interval in days", "@every 1d", "UTC", "2026-01-01T00:03Z 2026-01-02T00:00Z 2026-01-03T00:00Z"},
		{"half-hour zone", "@hourly", "Asia/Kolkata", "2026-01-01T00:00Z 2026-01-01T06:00+05:30"},
		{"either day", "0 0 13 * FRI", "UTC", "2026-01-08T00:00Z 2026-01-09T00:00Z 2026-01-13T00:00Z"},
		{"leap day", "0 0 29 2 *", "UTC", "2096-02-29T00:00Z 2104-02-29T00:00Z"},
		{"summer time begins", "30 2 * * *", "Europe/Berlin", "2026-03-28T02:30+01:00 2026-03-29T03:00+02:00 2026-03-30T02:30+02:00"},
		{"summer time ends", "30 2 * * *", "Europe/Berlin", "2026-10-24T02:30+02:00 2026-10-25T02:30+02:00 2026-10-26T02:30+01:00"},
		{"from the repeated hour", "30 1 * * *", "America/New_York", "2026-11-01T01:10-05:00 2026-11-02T01:30-05:00"},
		{"no midnight", "@daily", "America/Sao_Paulo", "2018-11-03T00:00-03:00 2018-11-04T01:00-02:00 2018-11-05T00:00-02:00"},
		{"hourly without midnight", "30 * * * SUN", "Asia/Beirut", "2026-03-27T12:00+02:00 2026-03-29T01:30+03:00 2026-03-29T02:30+03:00"},
		{"end of a leap year", "@hourly", "Europe/Berlin", "2040-12-31T00:00+01:00 2040-12-31T01:00+01:00 2040-12-31T02:00+01:00"},
		{"last day", "0 0 L * *", "UTC", "2028-01-01T00:00Z 2028-01-31T00:00Z 2028-02-29T00:00Z"},
		{"first Monday", "0 0 * * MON#1", "UTC", "2026-01-01T00:00Z 2026-01-05T00:00Z 2026-02-02T00:00Z"},
		{"last Friday", "0 0 * * 5L", "UTC", "2026-01-01T00:00Z 2026-01-30T00:00Z 2026-02-27T00:00Z"},
		{"longest gap", "0 0 * 2 MON#5", "UTC", "2072-02-29T00:00Z 2112-02-29T00:00Z"},
		{"hourly in spring", "@hourly", "Europe/Berlin", "2026-03-29T01:00+01:00 2026-03-29T03:00+02:00"},
		{"hourly in autumn", "@hourly", "Europe/Berlin", "2026-10-25T01:00+02:00 2026-10-25T02:00+02:00 2026-10-25T02:00+01:00 2026-10-25T03:00+01:00"},
	} {
		e, times := mustParse(t, c.text, c.zone), strings.Fields(c.times)
		due, _ := time.Parse(layout, times[0])
		for _, want := range times[1:] {
			if due = e.next(due); due.In(e.location).Format(layout) != want {
				t.Errorf("%s: got %v, want %s", c.name, due, want)
			}
		}
	}
}

func TestNewestAgreesWithNext(t *testing.T) {
	for _, zone := range []string{"America/Havana", "Australia/Lord_Howe", "America/Santiago"} {
		for _, text := range []string{"15 0,2 * * *", "20 * * 3,4,8,10 0", "@every 17h", "10,50 30 2 * * *"} {
			e := mustParse(t, text, zone)
			first := e.next(epoch)
			for due := first; due.Year() <= epoch.Year(); due = e.next(due) {
				if !e.next(due).After(due) {
					t.Fatalf("%s: %v follows %v", e.text, e.next(due), due)
				}
				if got := e.newest(first, e.next(due).Add(-1)); !got.Equal(due) {
					t.Fatalf("%s: got %v, want %v", e.text, got, due)
				}
			}
		}
	}
}

func TestBadExpressionNamesItsField(t *testing.T) {
	for text, want := range map[string]string{
		"60 * * * *": "the minute", "*/0 * * * *": "the minute", "* * * * ,": "comma", "0 24 * * *": "the hour", "0 0 32 * *": "the day of month",
		"0 24-6 * * *": "the hour", "0 0 30 2 *": "the day of month", "0 0 1 13 *": "the month", "0 0 * * x": "the day of week",
		"0 0 * * Tues": `"Tues" is wrong: give *, 0 to 7, SUN to SAT`, "H * * * *": "0 to 59", "0 9–17 * * *": `"9\u201317"`,
		"*-30 * * * *": "the minute", "0 1,*-5/2 * * *": "the hour", "0 0 ?-3 * *": "the day of month",
		"": "five fields", "* * * *": "five fields", "@often": "such as @daily", "@manual": "no due times",
		"60 * * * * *": "the second", "0 2 * * * 2027": "year", "0 2 1 1 * 2027/2": "year", "0 0 2 * * ? *": "year", "0 12 * * ? *": "year", "0 8 ? * 2-6 *": "year",
		"@every 0s": "interval", "@every 1.5s": "interval", "TZ=UTC @daily": "time zone",
	} {
		if _, err := parseExpression(text, time.UTC, len(strings.Fields(text)) == allFields); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func mustParse(t *testing.T, text, zone string) *expression {
	t.Helper()
	location, err := time.LoadLocation(zone)
	if err != nil {
		t.Fatal(err)
	}
	e, err := parseExpression(text, location, len(strings.Fields(text)) == allFields)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestIntervalOfDaysWarnsOfItsZone(t *testing.T) {
	for text, want := range map[string]int{
		"CRON_TZ=America/New_York @every 2d": 1, "CRON_TZ=Europe/London @every 24h": 1,
		"CRON_TZ=America/New_York @every 5m": 0, "CRON_TZ=Etc/UTC @every 2d": 0, "@every 2d": 0,
	} {
		if got := Warnings(text); len(got) != want {
			t.Errorf("%s: the warnings are %q", text, got)
		}
	}
}

func TestCorrectedLocalZoneRepeatsNoRun(t *testing.T) {
	inCluster(t, func(f *fixture) {
		stop := f.start(f.Client(), "0 9 * * *", nil, WithLocation(time.FixedZone("Local", 0)))
		sleepTo(16 * time.Hour)
		stop()
		f.start(f.Client(), "0 9 * * *", nil, WithLocation(time.FixedZone("Local", -5*60*60)))
		f.wantRuns(17*time.Hour, "09:00")
		f.wantRuns(39*time.Hour, "09:00 09:00")
	})
}

func TestZoneWithoutANameIsKnownByBothSeasons(t *testing.T) {
	london, err := time.LoadLocation("Europe/London")
	if err != nil {
		t.Fatal(err)
	}
	if january, july := offsetsOf(london); january != "+00:00" || july != "+01:00" {
		t.Errorf("the offsets are %s and %s", january, july)
	}
	for zone, want := range map[*time.Location]string{london: "Europe/London", time.UTC: "UTC", time.FixedZone("Local", 3600): "Local +01:00", time.FixedZone("", -3600): "-01:00"} {
		if got := zoneName(zone); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
