package schedule

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestTwoReadingsAreRefusedWithASpellingForEach(t *testing.T) {
	spelling := regexp.MustCompile(`write "(.*?)"`)
	for text, want := range map[string][]string{
		"0 8 * * 1/2":                    {"0 8 * * MON,WED,FRI", "0 8 * * MON,WED,FRI,SUN"},
		"0 8 * * 2,thu/3":                {"0 8 * * TUE,THU", "0 8 * * TUE,THU,SUN"},
		"0 8 1-7 * +5/1":                 {"0 8 1-7 * +FRI,SAT", "0 8 1-7 * +FRI,SAT,SUN"},
		"0 8 1-7 * */7":                  {"0 8 1-7 * +SUN", "0 8 1-7 * SUN"},
		"0 8 */2 * 1-2":                  {"0 8 */2 * +MON,TUE", "0 8 1-31/2 * MON,TUE"},
		"0 8 */10 * */3":                 {"0 8 */10 * +SUN,WED,SAT", "0 8 1-31/10 * SUN,WED,SAT"},
		"TZ=Asia/Tokyo 30 0 8 */2 * MON": {"CRON_TZ=Asia/Tokyo 30 0 8 */2 * +MON", "CRON_TZ=Asia/Tokyo 30 0 8 1-31/2 * MON"},
	} {
		var opts []Option
		if strings.HasPrefix(text, "TZ=") {
			opts = append(opts, WithSeconds())
		}
		_, refusal := Next(text, epoch, 1, opts...)
		if !errors.Is(refusal, client.ErrInvalidArgument) {
			t.Fatalf("%q: %v", text, refusal)
		}
		var got []string
		var times [][]time.Time
		for _, found := range spelling.FindAllStringSubmatch(refusal.Error(), -1) {
			due, err := Next(found[1], epoch, 20, opts...)
			if err != nil {
				t.Error(err)
			}
			got, times = append(got, found[1]), append(times, due)
		}
		if !slices.Equal(got, want) || slices.EqualFunc(times[0], times[1], time.Time.Equal) {
			t.Errorf("got %v, want two readings: %q", refusal, want)
		}
	}
}

func TestBothDaysMustExist(t *testing.T) {
	for _, text := range []string{"0 8 20 * +MON#1", "0 8 1 * +", "0 8 ? * +2"} {
		if _, err := Next(text, epoch, 1); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestPlusStandsOnlyBeforeTheDayOfWeek(t *testing.T) {
	for _, text := range []string{"0 8 +1-7 * MON", "0 8 1-7 * MON,+TUE", "+0 8 * * *", "0 */+2 * * *", "0 8 1-7 * ++MON", "0 8 1 * MON+", "0 8 * * 1#+2"} {
		if _, err := Next(text, epoch, 1); !errors.Is(err, client.ErrInvalidArgument) || !strings.Contains(err.Error(), "start of the day of week") {
			t.Errorf("%q: %v", text, err)
		}
	}
	for _, text := range []string{"0 8 1-7 * +MON,TUE", "CRON_TZ=Etc/GMT+5 0 8 * * *"} {
		if _, err := Next(text, epoch, 1); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}
