package supervise

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// toolInAScript has a tool that stops only when the file go exists.
const toolInAScript = `sh -c 'echo $$ >tool; trap "echo >>terms" TERM; : >ready; until test -e go; do sleep 0.02; done; : >saved'; exit 1`

// stopScript returns when the tool has been told to stop.
func stopScript(t *testing.T, j job) *rig {
	j.Script, j.Patient, j.NoTerminal = toolInAScript, true, true
	r := start(t, j)
	r.hears("ready")
	r.kill(unix.SIGTERM)
	eventually(t, "the tool has got SIGTERM", func() bool { return r.terms() > 0 })
	return r
}

func TestPatienceOutlastsTheGrace(t *testing.T) {
	t.Parallel()
	r := stopScript(t, job{TTL: long, Grace: time.Millisecond})
	<-time.After(10 * pace) // on a slow machine the test only shows less
	r.tell("go")
	if o := r.result(); o.Code != -int(unix.SIGTERM) || o.Reason != ByItself || o.Killed != "" || !r.has("saved") || r.terms() != 1 {
		t.Errorf("saved: %t, after %d signals: %+v", r.has("saved"), r.terms(), o)
	}
}

func TestSecondSignalEndsThePatience(t *testing.T) {
	t.Parallel()
	r := stopScript(t, job{TTL: long, Grace: 5 * pace})
	r.kill(unix.SIGTERM)
	if o := r.result(); o.Reason != ByItself || !strings.Contains(o.Killed, fmt.Sprintf("(pid %d)", r.pidIn("tool"))) {
		t.Errorf("%+v", o)
	}
}

func TestWhichSignalsAskForPatience(t *testing.T) {
	t.Parallel()
	type earlier struct {
		signal unix.Signal
		ago    time.Duration
	}
	for name, c := range map[string]struct {
		signals []earlier
		want    unix.Signal // what the rest counts as told by; 0 for no shutdown
	}{
		"none":                 {nil, 0},
		"a slow stop":          {[]earlier{{unix.SIGTERM, time.Hour}}, unix.SIGTERM},
		"an old reload":        {[]earlier{{unix.SIGHUP, time.Hour}}, 0},
		"a reload in the stop": {[]earlier{{unix.SIGTERM, time.Hour}, {unix.SIGHUP, time.Hour}}, unix.SIGTERM},
		"an old key":           {[]earlier{{unix.SIGINT, time.Hour}}, unix.SIGTERM},
		"a key and its echo":   {[]earlier{{unix.SIGINT, -time.Hour}, {unix.SIGINT, -time.Hour}}, unix.SIGINT},
	} {
		s := &supervisor{child: &child{}}
		for _, e := range c.signals {
			s.askToEnd(e.signal)
			s.shutdown.at = Now().Add(-e.ago)
		}
		if s.shutsDown() != (c.want != 0) || s.shutdown.signal != c.want || s.shutdown.insisted {
			t.Errorf("%s: %+v, insisted: %t", name, s.shutdown, s.shutdown.insisted)
		}
	}
}

func TestWhichSIGHUPsAreReloads(t *testing.T) {
	t.Parallel()
	at := Now()
	for name, c := range map[string]struct {
		sighups
		want bool
	}{
		"none":                    {sighups{commandEnd: at.Add(time.Hour)}, false},
		"outlived":                {sighups{last: at, commandEnd: at.Add(5 * time.Second)}, true},
		"answered with an exit":   {sighups{last: at, commandEnd: at.Add(4 * time.Second)}, false},
		"after the command's end": {sighups{last: at.Add(time.Hour), commandEnd: at}, false},
		"a hangup":                {sighups{last: at, wasWide: true, commandEnd: at.Add(time.Hour)}, false},
	} {
		if got := c.wereReloads(); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
