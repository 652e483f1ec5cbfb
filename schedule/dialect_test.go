package schedule

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	cron "github.com/netresearch/go-cron"

	"github.com/raftlock/raftlock/client"
)

func TestExpressionsAsPeopleWriteThem(t *testing.T) {
	for _, c := range []struct{ text, means, warning string }{
		{"*/60 * * * *", "0 * * * *", ""}, {"0 */24 * * *", "0 0 * * *", ""}, {"4 2-23/24 * * *", "4 2 * * *", ""}, {"0 0 1 */12 *", "@yearly", ""},
		{"0 0 * * THU-TUE/2", "0 0 * * 4,6,1", ""}, {"0 22-2/2 * * *", "0 22,0,2 * * *", ""}, {"0 0 * * */2", "0 0 * * 0,2,4,6", ""},
		{"0 0 * april,Jul Monday-friday", "0 0 * 4,7 1-5", ""}, {"0 0 * * FRIL", "0 0 * * 5#L", ""}, {"0 0 */1 * MON", "0 0 * * 1", ""},
		{"\ufeff'0 2 * * *'\r\n", "0 2 * * *", ""}, {`"CRON_TZ=Asia/Tokyo 0 11 * * *"`, "0 2 * * *", ""}, {`TZ="Asia/Tokyo" @daily`, "0 15 * * *", ""},
		{"0 15 2 * * *", "15 2 * * *", ""}, {"0 0 9 ? * Monday", "0 9 * * 1", ""}, {"*/20 * * * * ?", "@every 20s", ""}, {"TZ=Asia/Tokyo 0 0 11 * * *", "0 2 * * *", ""},
		{"0 9 ? * 0-4", "0 9 * * SUN-THU", ""}, {"0 9 ? * FRI#3", "0 9 * * 5#3", ""}, {"0 9 ? * */2", "0 9 * * 0,2,4,6", ""}, {"0 0 9 1 * ?", "0 9 1 * *", ""},
		{"0 0 9 * * 1-5", "0 9 * * MON-FRI", ""}, {"0 9 * * 1,5,", "0 9 * * MON,FRI", ""}, {"0 */90 * * * *", "0 * * * *", "@every"},
		{"0 12 * ? *", "0 12 * * *", ""}, {"5 ? * * *", "5 * * * *", ""},
		{"0 8 1-7 * +SUN", "0 8 * * SUN#1", ""}, {"0 8 * * +1-5", "0 8 * * 1-5", ""}, {"0 0 1-31/10 * 1", "0 0 1,11,21,31 * 1", ""}, {"0 0 */10 * *", "0 0 1,11,21,31 * *", ""},
		{"0 8 * * 2/2", "0 8 * * 2,4,6", ""}, {"0 8 * * 0/2", "0 8 * * 0,2,4,6", ""}, {"0 8 * * 1-7/2", "0 8 * * 1,3,5,0", ""}, {"0 8 * * 1/2,SUN", "0 8 * * 1,3,5,0", ""},
		{"0 8 * * 1/2,6-7", "0 8 * * 1,3,5,6,0", ""}, {"0 8 * * 7/2", "0 8 * * 0", ""},
		{"*/90 * * * *", "0 * * * *", "@every"},
	} {
		var opts []Option
		if _, rest, _ := cutZone(unquote(c.text)); len(strings.Fields(rest)) == allFields {
			opts = append(opts, WithSeconds())
		}
		got, err := Next(c.text, epoch, 50, opts...)
		want, _ := Next(c.means, epoch, 50)
		if err != nil || !slices.EqualFunc(got, want, time.Time.Equal) {
			t.Errorf("%q does not mean %q; error %v", c.text, c.means, err)
		}
		if said := strings.Join(Warnings(c.text), "\n"); !strings.Contains(said, c.warning) || (said == "") != (c.warning == "") {
			t.Errorf("%q has the warnings %q", c.text, said)
		}
	}
}

// Only a range of days that wraps may change its meaning.
func TestStepsKeepTheParsersMeaning(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		f, words := fieldAt(minute+random.IntN(5)), strings.Fields("* * * * *")
		first, last := f.low+random.IntN(f.high-f.low+1), f.low+random.IntN(f.high-f.low+1)
		words[f.place-minute] = fmt.Sprintf("%s/%d", []string{"*", fmt.Sprint(first), fmt.Sprint(first, "-", last)}[random.IntN(3)], 1+random.IntN(f.high))
		text := strings.Join(words, " ")
		if findAmbiguity(append([]string{"0"}, words...)) != nil {
			continue
		}
		if parsed, err := cron.ParseStandard(text); err == nil && (f.place != dayOfWeek || first <= last) {
			bits := func(s *cron.SpecSchedule) [5]uint64 { return [...]uint64{s.Minute, s.Hour, s.Dom, s.Month, s.Dow} }
			if bits(mustParse(t, text, "UTC").fields) != bits(parsed.(*cron.SpecSchedule)) {
				t.Errorf("%q has changed its meaning", text)
			}
		}
	}
}

func TestBadZoneOrNameIsRefused(t *testing.T) {
	for _, text := range []string{"CRON_TZ=Mars @daily", "CRON_TZ= @daily", "CRON_TZ=Asia/Tokyo @daily", "0 0 * 1JAN *", "0 0 * * L", `"@daily'`} {
		if _, err := Next(text, epoch, 1, WithLocation(time.UTC)); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestRunLogsTheWarnings(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c := &loggingClient{RaftLockClient: f.Client()}
		f.start(c, "*/90 * * * *", nil)()
		if log := c.log.String(); !strings.Contains(log, "use @every") {
			f.Errorf("the log is %s", log)
		}
	})
}
