package schedule

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestAmbiguousExpressionIsRefusedWithItsLikelyCause(t *testing.T) {
	for _, c := range []struct{ text, plain, withSeconds string }{
		{"0 9 * * 1, 5", "comma", "comma"}, {"0 9 ,17 * * *", "comma", "comma"}, {"0 9, 17 * *", "comma", "comma"}, {"0 0 9 1, 15 * *", "comma", "comma"},
		{"0 2 * * * *", "WithSeconds", ""}, {"0 2 * * 1 *", "if the last is a year", ""}, {"0 2 * * *", "", "six fields"}, {"@daily", "", ""}, {"@every 5s", "", ""},
		{"0 2 * * * 2027", "end in a year", "end in a year"}, {"0 12 * * ? *", "end in a year", "end in a year"}, {"0 0 2 * * ? *", "end in a year", "end in a year"},
		{"0 0 2 * * ? 2027-2030", "end in a year", "end in a year"}, {"0 9 * * MON - FRI", "five fields", "six fields"}, {"0 9 * * * root backup", "five fields", "six fields"},
		{"0 0 9 ? * 2-6", "WithSeconds", "Quartz"}, {"0 15 10 ? * 6L", "WithSeconds", "Quartz"}, {"0 15 10 ? * 6#3", "WithSeconds", "Quartz"},
		{"0 9 ? * MON,6", "Quartz", "six fields"}, {"0 9 ? * 2/2", "Quartz", "six fields"},
	} {
		for i, want := range []string{c.plain, c.withSeconds} {
			_, err := Next(c.text, epoch, 1, []Option{WithSeconds()}[:i]...)
			isRefused := errors.Is(err, client.ErrInvalidArgument) && strings.Contains(err.Error(), want)
			if want == "" && err != nil || want != "" && !isRefused {
				t.Errorf("%q, with seconds %v: got %v, want %q", c.text, i == 1, err, want)
			}
		}
	}
}

// The record names the expression as it is written, so the option begins no new schedule.
func TestJobWithSecondsKeepsItsRecord(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.start(f.Client(), "30 */20 * * * *", nil, WithSeconds())
		f.wantRuns(day/24, "00:00 00:20 00:40")
		if got := f.status().Schedule; got != "30 */20 * * * * (UTC)" {
			f.Errorf("the record has %q", got)
		}
	})
}

func TestRefusalsPointToTheRecipeForRows(t *testing.T) {
	for text, points := range map[string]bool{
		"0 2 1 1 * 2027": true, "0 0 2 * * ? 2027": true, "H * * * *": true, "H/15 * * * *": true, "0 h(0-7) * * *": true,
		"1,H * * * *": true, "~ * * * *": true, "0~30 2 * * *": true, "0 2 * * MON~FRI": true, "0~59/10 * * * *": true,
		"0 2 * * THU": false, "0 2 1 MARCH *": false, "0 2 * * TH": false, "0 2 * * * ~/backup.sh": false, "@hourly": false, "@every 1h": false,
	} {
		_, err := Next(text, time.Now(), 1)
		if got := err != nil && strings.Contains(err.Error(), rowsRecipe); got != points {
			t.Errorf("%q: got %v", text, err)
		}
	}
}
