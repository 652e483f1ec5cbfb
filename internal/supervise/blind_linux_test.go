package supervise

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// limitFiles lets the supervisor open no more files, until undo is called.
func (r *rig) limitFiles() (undo func()) {
	r.t.Helper()
	var before unix.Rlimit
	pid := r.cmd.Process.Pid
	if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &before); err != nil {
		r.t.Fatalf("the supervisor has ended: %v", err)
	}
	_ = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: before.Max}, nil) // it may have ended
	return func() { _ = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &before, nil) }
}

// The table cannot be read any more when the command ends. The supervisor must not keep the
// lock for ever.
func TestUnreadableTableIsNotWaitedForForEver(t *testing.T) {
	t.Parallel()
	r := start(t, job{
		Script: "trap '' TERM; sleep 600 & say ready; until [ -e go ]; do sleep 0.01; done; exit 3",
		TTL:    long, Grace: time.Millisecond, NoTerminal: true,
	})
	r.hears("ready")
	r.limitFiles()
	r.tell("go")
	if o := r.result(); o.Code != 3 || o.Reason != ByItself {
		t.Errorf("%+v", o)
	}
	r.died()
}

// Only one SIGCHLD tells of a traced thread's end, and /proc may not show the thread then.
// Here files are short. A list of threads also has gaps while other threads end.
func TestTracedThreadIsReapedWithoutTheTable(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r := start(t, job{
		Script: "say waiting; until [ -e go ]; do sleep 0.01; done; exec " + self + " " + traced,
		TTL:    long, Grace: time.Millisecond, NoTerminal: true,
	})
	r.hears("waiting")
	r.limitFiles()
	r.tell("go")
	if o := r.result(); o.Code != 3 || o.Reason != ByItself {
		t.Errorf("%+v", o)
	}
}

// Files are short now and then. A process whose line cannot be read has not ended for that.
func TestShortageOfFilesHidesNobody(t *testing.T) {
	t.Parallel()
	r := start(t, job{
		Script: `timeout 600 sh -c 'trap "" TERM; : >ready; until [ -e done ]; do sleep 0.01; done' &
until [ -e go ]; do sleep 0.01; done`,
		TTL: long, Grace: long / 2, NoTerminal: true,
	})
	r.hears("ready")
	r.tell("go")
	defer r.tell("done")
	for end := Now().Add(500 * time.Millisecond); Now() < end; {
		if r.cmd.Process.Signal(unix.SIGWINCH) != nil { // it looks after each event
			t.Fatal("the supervisor has ended, and a process of its command runs")
		}
		undo := r.limitFiles()
		<-time.After(20 * time.Microsecond)
		undo()
		<-time.After(20 * time.Microsecond)
	}
	r.tell("done")
	if o := r.result(); o.Code != 0 || r.lives() {
		t.Errorf("it has returned, perhaps before its family has ended: %+v", o)
	}
}

// tell makes a file that the script waits for.
func (r *rig) tell(word string) {
	r.t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, word), nil, 0o600); err != nil {
		r.t.Fatal(err)
	}
}
