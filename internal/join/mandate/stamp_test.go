package mandate

import (
	"testing"
	"time"
)

func readingAt(primary string, server, wall int64) Reading {
	return Reading{Primary: primary, Time: time.Unix(server, 0), Wall: time.Unix(wall, 0)}
}

func TestAgeNeedsBothClocksAndTheSamePrimary(t *testing.T) {
	written := readingAt("a", 1000, 5000).Stamp("")
	future := written
	future.Version++
	for name, c := range map[string]struct {
		stamp Stamp
		now   Reading
		want  time.Duration
		ok    bool
	}{
		"both agree":                 {written, readingAt("a", 1101, 5101), 99 * time.Second, true},
		"the primary's jumps ahead":  {written, readingAt("a", 9000, 5101), 99 * time.Second, true},
		"the reader's is ahead":      {written, readingAt("a", 1101, 9000), 99 * time.Second, true},
		"one goes back":              {written, readingAt("a", 10, 5101), 0, true},
		"another primary":            {written, readingAt("b", 1101, 5101), 0, false},
		"a store without a clock":    {written, Reading{Primary: "a", Wall: time.Unix(5101, 0)}, 0, false},
		"a store without a primary":  {readingAt("", 1000, 5000).Stamp(""), readingAt("", 1101, 5101), 0, false},
		"a writer without a clock":   {Reading{Primary: "a"}.Stamp(""), readingAt("a", 1101, 5101), 0, false},
		"a stamp of a later version": {future, readingAt("a", 1101, 5101), 0, false},
	} {
		if age, ok := c.stamp.age(c.now); age != c.want || ok != c.ok {
			t.Errorf("%s: %v, %v", name, age, ok)
		}
	}
}
