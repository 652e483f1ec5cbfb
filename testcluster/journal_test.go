package testcluster_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

// The members' log is for tests that fail, and there is an end to it.
func TestLogIsForFailures(t *testing.T) {
	for _, fails := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := &recorder{TB: t}
			c := testcluster.New(r, 3)
			for range 20 {
				c.Restart(c.CrashLeader())
				c.Leader()
			}
			if fails {
				r.Errorf("it fails")
			}
			r.end()
			if told := strings.Contains(r.text.String(), "leader elected"); told != fails {
				t.Errorf("a test of which failed is %v was told the members' log: %v", fails, told)
			}
		})
	}
}

// A warning means that an operator should look. A cluster that starts, and a member that
// is restarted, give none.
func TestHealthyClusterLogsNoWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		c := testcluster.New(r, 3)
		c.Restart(c.CrashLeader())
		c.Leader()
		r.Errorf("show the log") // LogText would miss what the members log while they close
		r.end()
		for line := range strings.Lines(r.text.String()) {
			if strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR") {
				t.Error(line)
			}
		}
	})
}

func TestLogIsBounded(t *testing.T) {
	r := &recorder{TB: t}
	j := testcluster.NewJournal()
	line := strings.Repeat("x", 1000) + "\n"
	for i := range 2000 {
		if _, err := fmt.Fprintf(j, "%d %s", i, line); err != nil {
			t.Fatal(err)
		}
	}
	r.failed = true
	j.Show(r)
	r.wants(t, true, "without its first 17", "\n1999 ")
	if r.text.Len() > 300<<10 {
		t.Errorf("the log has %d bytes", r.text.Len())
	}
}

func TestLogNamesTheProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := clusterhooks.Of(testcluster.New(t, 3)).LogText()
		if lines := strings.Count(log, "\n"); lines == 0 || strings.Count(log, " process=n") != lines {
			t.Errorf("want the attribute process once in each line:\n%s", log)
		}
	})
}
