package supervise

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// patience is how long a test waits for what must come about.
const patience = 30 * time.Second

// rig is a supervisor's process under test.
type rig struct {
	t   *testing.T
	dir string // the script's working directory
	cmd *exec.Cmd
	log lockedBuffer

	alive *os.File     // reads as ended when nobody has it open for writing
	lines chan outcome // closed when the process has ended
	end   Instant      // the last that it has set
	gone  atomic.Bool  // the process has ended
}

type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// long is a TTL for tests in which no end shall come, however slow the machine.
const long = 10 * time.Minute

// start runs a job. Its script can use say WORD, which the test waits for with
// hears, and it holds the file alive open for writing, as do its children: it
// reads as ended when all of them have.
func start(t *testing.T, j job) *rig {
	t.Helper()
	return startLogging(t, j, nil)
}

func (j job) withDefaults() job {
	j.TTL = cmp.Or(j.TTL, 5*time.Second)
	j.Grace = cmp.Or(j.Grace, 500*time.Millisecond)
	j.Guard = cmp.Or(j.Guard, 1500*time.Millisecond) // what a busy machine may take to end a command
	return j
}

// startReady starts a job with a short TTL, and waits until its script has said "ready". A busy
// machine may use up the TTL before that. Then the job starts again, with twice the time.
func startReady(t *testing.T, j job, log *os.File) *rig {
	t.Helper()
	for j = j.withDefaults(); j.TTL < patience; j.TTL, j.Guard = 2*j.TTL, 2*j.Guard {
		halfway := Now().Add((j.TTL - j.Guard - j.Grace) / 2) // to SIGTERM: the test needs time, too
		r := startLogging(t, j, log)
		eventually(t, "the script says ready", func() bool { return r.has("ready") || r.gone.Load() })
		if r.has("ready") && !r.gone.Load() && (j.Renew || Now() < halfway) {
			return r
		}
		if o := r.result(); !o.Late && o.Reason != OutOfTime {
			t.Fatalf("the job has ended before its time: %+v", o)
		}
		t.Logf("a TTL of %v is too short for this machine", j.TTL)
	}
	t.Fatal("the script is never ready in time")
	return nil
}

// startLogging is start with another standard error than the rig's log.
func startLogging(t *testing.T, j job, log *os.File) *rig {
	t.Helper()
	j = j.withDefaults()
	r := &rig{t: t, dir: t.TempDir(), lines: make(chan outcome, 1000)}
	if err := unix.Mkfifo(filepath.Join(r.dir, "alive"), 0o600); err != nil {
		t.Fatal(err)
	}
	var err error
	if r.alive, err = os.OpenFile(filepath.Join(r.dir, "alive"), os.O_RDONLY|unix.O_NONBLOCK, 0); err != nil {
		t.Fatal(err)
	}
	j.Script = "exec 9<>alive\nsay() { echo $1 >$1.tmp && mv $1.tmp $1; }\n" + j.Script
	text, err := json.Marshal(j)
	if err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r.cmd = exec.Command(self)
	if j.Before != "" {
		r.cmd = exec.Command("sh", "-c", j.Before+"\nexec \"$0\"", self)
	}
	r.cmd.Env = append(os.Environ(), jobEnv+"="+string(text))
	r.cmd.Dir, r.cmd.Stderr = r.dir, &r.log
	r.cmd.SysProcAttr = &unix.SysProcAttr{Setsid: j.NoTerminal}
	if j.OwnMounts {
		r.cmd.SysProcAttr.Unshareflags = unix.CLONE_NEWNS
	}
	if log != nil {
		r.cmd.Stderr = log
	}
	out, err := r.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	r.cmd.WaitDelay = patience
	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var o outcome
			if json.Unmarshal(lines.Bytes(), &o) == nil { // half a line: it was killed
				r.lines <- o
			}
		}
		_ = r.cmd.Wait()
		r.gone.Store(true)
		close(r.lines)
	}()
	t.Cleanup(func() {
		_ = r.cmd.Process.Kill()
		for range r.lines {
		}
		_ = r.alive.Close()
		if t.Failed() {
			t.Logf("it said: %s", r.log.String())
		}
	})
	return r
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	limit := time.NewTimer(patience)
	defer limit.Stop()
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for !holds() {
		select {
		case <-ticker.C:
		case <-limit.C:
			t.Fatalf("not within %v: %s", patience, what)
		}
	}
}

// hears waits until the script has said a word.
func (r *rig) hears(word string) {
	r.t.Helper()
	eventually(r.t, "the script says "+word, func() bool { return r.has(word) })
}

func (r *rig) has(word string) bool {
	_, err := os.Stat(filepath.Join(r.dir, word))
	return err == nil
}

// died waits until the script and all its children have ended, and returns when.
func (r *rig) died() Instant {
	r.t.Helper()
	if err := r.alive.SetReadDeadline(time.Now().Add(patience)); err != nil {
		r.t.Fatal(err)
	}
	if _, err := r.alive.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		r.t.Fatalf("it lives: %v", err)
	}
	return Now()
}

// lives reports whether the script or one of its children still runs.
func (r *rig) lives() (lives bool) {
	r.t.Helper()
	conn, err := r.alive.SyscallConn()
	if err != nil {
		r.t.Fatal(err)
	}
	err = conn.Read(func(fd uintptr) bool {
		_, err := unix.Read(int(fd), make([]byte, 1))
		lives = errors.Is(err, unix.EAGAIN)
		return true // do not wait
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return lives
}

// result waits for the end of the supervisor.
func (r *rig) result() outcome {
	r.t.Helper()
	for {
		select {
		case o, ok := <-r.lines:
			if !ok {
				r.t.Fatal("it ended without a result")
			}
			if o.Done {
				return o
			}
			r.end = o.End
		case <-time.After(patience):
			r.t.Fatal("it does not end")
		}
	}
}

// lastEnd reads all that the supervisor has said so far, which must be stopped
// or dead, and returns the last end of it.
func (r *rig) lastEnd() Instant {
	r.t.Helper()
	for {
		select {
		case o, ok := <-r.lines:
			if !ok {
				return r.end
			}
			if o.Done {
				r.t.Fatalf("it is done: %+v", o)
			}
			r.end = o.End
		case <-time.After(50 * time.Millisecond): // the pipe is drained
			return r.end
		}
	}
}

// awaitRenewal waits until the watchdog has been told an end that was set after this call.
func (r *rig) awaitRenewal() {
	r.t.Helper()
	// An end is said before it counts. The supervisor takes the second when it has passed on the first.
	for range 3 {
		end := r.lastEnd()
		eventually(r.t, "there is a new end", func() bool { return r.lastEnd() > end })
	}
}

func (r *rig) kill(sig unix.Signal) {
	r.t.Helper()
	if err := unix.Kill(r.cmd.Process.Pid, sig); err != nil {
		r.t.Fatal(err)
	}
	if sig == unix.SIGSTOP {
		eventually(r.t, "it is stopped", func() bool { return r.child(r.cmd.Process.Pid).state == 'T' })
	}
}

func (r *rig) child(pid int) process {
	r.t.Helper()
	table, err := processes()
	if err != nil {
		r.t.Fatal(err)
	}
	return table[pid]
}

// watchdog is the number of the watchdog's process.
func (r *rig) watchdog() (pid int) {
	r.t.Helper()
	eventually(r.t, "there is a watchdog", func() bool {
		table, err := processes()
		if err != nil {
			r.t.Fatal(err)
		}
		for _, p := range table {
			name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", p.pid))
			if err == nil && p.parent == r.cmd.Process.Pid && string(name) == "lock-watchdog\n" {
				pid = p.pid
			}
		}
		return pid != 0
	})
	return pid
}

// before fails unless the first came before the second.
func before(t *testing.T, first, second Instant, what string) {
	t.Helper()
	if first >= second {
		t.Errorf("%s: %v too late", what, first.Sub(second))
	}
}

const forever = "say ready\nwhile :; do sleep 1; done\n"

// inJob is a script that starts a job in a process group of its own, and waits until the job
// has done its setup. It exits with 99 if there is no such group: without a terminal, dash makes none.
func inJob(setup, work string) string {
	return "cat >job <<'END'\n" + setup + "\necho $$ >job.pid\n" + work + "\nEND\n" +
		"bash -c 'set -m; sh job &'\n" +
		"until test -s job.pid; do sleep 0.05; done\n" +
		"kill -0 -$(cat job.pid) || exit 99\n"
}

// decapitated is a script that becomes a program without its first thread. It
// takes no notice of SIGTERM.
func decapitated(t *testing.T) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return self + " " + headless
}

func TestExitCodes(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]int{
		"exit 0": 0, "exit 1": 1, "exit 77": 77, "exit 255": 255,
		"kill -TERM $$": -15, "kill -KILL $$": -9,
	} {
		o := start(t, job{Script: script, TTL: long}).result()
		if o.Code != want || o.Reason != ByItself || o.Error != "" {
			t.Errorf("%s: %+v, want %d", script, o, want)
		}
	}
}

func TestNotRun(t *testing.T) {
	t.Parallel()
	text := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(text, []byte("no program"), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"/does/not/exist": "execute /does/not/exist: no such file or directory",
		text:              "execute " + text + ": permission denied",
	} {
		if o := start(t, job{Path: path, TTL: long}).result(); o.Error != want {
			t.Errorf("%s: %+v", path, o)
		}
	}
	r := start(t, job{Script: "say run", TTL: time.Second, Grace: 600 * time.Millisecond})
	if o := r.result(); !o.Late || r.has("run") {
		t.Errorf("without time: %+v, run %t", o, r.has("run"))
	}
	r = start(t, job{Script: "say run", TTL: long, LostBefore: true})
	if o := r.result(); !o.Late || r.has("run") {
		t.Errorf("without the lock: %+v, run %t", o, r.has("run"))
	}
}

// Renewed again and again, a command may take longer than one end.
func TestExtended(t *testing.T) {
	t.Parallel()
	r := start(t, job{Script: "sleep 5.2; say late", Renew: true})
	if o := r.result(); o.Code != 0 || o.Reason != ByItself || !r.has("late") {
		t.Errorf("%+v", o)
	}
}

// The four ways to be told that the time is over, for a command that goes at
// SIGTERM, one that ignores it, one that is stopped, one with children.
func TestEndedInTime(t *testing.T) {
	t.Parallel()
	scripts := map[string]string{
		"willing":  forever,
		"stubborn": "trap '' TERM INT HUP\n" + forever,
		"stopped":  "trap '' TERM\nsay ready\nwhile :; do kill -STOP $$; done\n",
		"family":   "trap '' TERM\n(while :; do sleep 1; done) &\n(trap - TERM; sleep 60) &\n" + forever,
		"jobs":     inJob("trap '' TERM", "while :; do sleep 1; done") + forever,
		"headless": "exec " + decapitated(t),
		"daemon":   "trap '' TERM\n(setsid sh -c 'trap \"\" TERM; say() { echo $1 >$1; }; say daemon; sleep 60' &)\nuntil test -e daemon; do sleep 0.1; done\n" + forever,
	}
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Run("unwatched", func(t *testing.T) {
				t.Parallel()
				r := start(t, job{Script: script, TTL: long})
				r.hears("ready")
				if err := unix.Kill(r.watchdog(), unix.SIGKILL); err != nil {
					t.Fatal(err)
				}
				if o := r.result(); o.Reason != Unwatched || r.lives() {
					t.Errorf("%+v, lives %t", o, r.lives())
				}
			})
			t.Run("lost", func(t *testing.T) {
				t.Parallel()
				r := start(t, job{Script: script, TTL: long, LostLater: true})
				if o := r.result(); o.Reason != LockLost || r.lives() {
					t.Errorf("%+v, lives %t", o, r.lives())
				}
			})
			if name != "family" && !testsize.Long() {
				return // the other ways take a TTL each
			}
			t.Run("expired", func(t *testing.T) {
				t.Parallel()
				r := startReady(t, job{Script: script}, nil)
				at := r.died()
				o := r.result()
				before(t, at, r.end, "ended before the end")
				if o.Reason != OutOfTime {
					t.Errorf("%+v", o)
				}
			})
			t.Run("stopped", func(t *testing.T) {
				t.Parallel()
				r := startReady(t, job{Script: script, Renew: true}, nil)
				r.kill(unix.SIGSTOP)
				before(t, r.died(), r.lastEnd(), "ended before the end")
				r.kill(unix.SIGCONT)
				if o := r.result(); o.Reason != OutOfTime {
					t.Errorf("%+v", o)
				}
				if !strings.Contains(r.log.String(), "the lock jobs was not renewed in time") {
					t.Error("the watchdog is silent")
				}
			})
			t.Run("killed", func(t *testing.T) {
				if name == "daemon" {
					t.Skip("not found, as documented")
				}
				t.Parallel()
				r := startReady(t, job{Script: script, Renew: true}, nil)
				if name == "jobs" {
					r.awaitRenewal() // a group that is younger than the last one is not found, as documented
				}
				r.kill(unix.SIGKILL)
				before(t, r.died(), r.lastEnd(), "ended before the end")
			})
		})
	}
}

// When supervisor and watchdog are both killed, the kernel sends SIGTERM to the command.
func TestBothAreKilled(t *testing.T) {
	t.Parallel()
	r := start(t, job{Script: "say ready; exec sleep 60", TTL: long, NoTerminal: true})
	r.hears("ready")
	dog := r.watchdog()
	r.kill(unix.SIGSTOP)
	if err := unix.Kill(dog, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	r.kill(unix.SIGKILL)
	r.died()
}

// Nobody reads what the watchdog says, as when a pager is stopped: it does its
// work all the same.
func TestUnreadLog(t *testing.T) {
	t.Parallel()
	_, log := fullPipe(t)
	r := startReady(t, job{Script: "trap '' TERM\n" + forever, Renew: true}, log)
	r.kill(unix.SIGSTOP)
	before(t, r.died(), r.lastEnd(), "ended before the end")
}

// fullPipe makes a pipe that takes no more bytes.
func fullPipe(t *testing.T) (unread, log *os.File) {
	t.Helper()
	unread, log, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = unread.Close(), log.Close() })
	size, err := unix.FcntlInt(unread.Fd(), unix.F_GETPIPE_SZ, 0) // log.Fd would end its deadlines
	if err != nil {
		t.Fatal(err)
	}
	if _, err := log.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	return unread, log
}

func TestSignals(t *testing.T) {
	t.Parallel()
	for _, sig := range []unix.Signal{
		unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGWINCH,
	} {
		t.Run(unix.SignalName(sig), func(t *testing.T) {
			t.Parallel()
			script := fmt.Sprintf("trap 'say caught; exit 42' %d\n", int(sig))
			r := start(t, job{Script: script + forever, TTL: long})
			r.hears("ready")
			r.kill(sig)
			if o := r.result(); o.Code != 42 || !r.has("caught") {
				t.Errorf("%+v", o)
			}
		})
	}
}

// A stopped command takes no signal until it is continued, and would keep its lock for ever.
func TestSignalEndsAStoppedCommand(t *testing.T) {
	t.Parallel()
	for _, sig := range []unix.Signal{unix.SIGTERM, unix.SIGHUP} {
		r := start(t, job{Script: "trap 'exit 42' TERM HUP\necho $$ >command\nsay ready\nkill -STOP $$", TTL: long, NoTerminal: true})
		r.hears("ready")
		eventually(t, "the command is stopped", func() bool { return r.child(r.pidIn("command")).state == 'T' })
		r.kill(sig)
		if o := r.result(); o.Code != 42 || o.Reason != ByItself {
			t.Errorf("%v: %+v", sig, o)
		}
	}
}

func TestSignalReachesACommandThatLeftItsGroup(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r := start(t, job{Script: "exec " + self + " " + mover, TTL: long, NoTerminal: true})
	r.hears("ready")
	r.kill(unix.SIGTERM)
	if o := r.result(); o.Code != -int(unix.SIGTERM) {
		t.Errorf("%+v", o)
	}
}

// Orphans are reaped while the command runs.
func TestOrphansAreReaped(t *testing.T) {
	t.Parallel()
	script := "sh -c 'sh -c \"echo \\$\\$ >orphan; exec sleep 0.3\" &'\n"
	r := start(t, job{Script: script + "say ready\nuntil test -e go; do sleep 0.1; done\n", TTL: long})
	r.hears("ready")
	pid := 0
	eventually(t, "there is an orphan", func() bool {
		text, _ := os.ReadFile(filepath.Join(r.dir, "orphan"))
		n, _ := fmt.Sscan(string(text), &pid)
		return n == 1
	})
	eventually(t, "it is gone", func() bool { return r.child(pid).pid == 0 })
	r.tell("go")
	if o := r.result(); o.Code != 0 {
		t.Errorf("%+v", o)
	}
}

// countsSIGTERM is a script that runs until SIGKILL, and adds a byte to the file terms at each SIGTERM.
const countsSIGTERM = "trap 'echo >>terms' TERM; say ready; while :; do sleep 600 & wait; done"

// terms is how many of them that script has got.
func (r *rig) terms() int {
	terms, _ := os.ReadFile(filepath.Join(r.dir, "terms")) // it is not there before the first
	return len(terms)
}

// A script dies of the SIGTERM that is passed on, and leaves its worker and a job in another group behind.
// Both are told to stop. The worker may give up its cleanup at a second signal.
func TestWorkerOfAScriptGetsOneSIGTERM(t *testing.T) {
	t.Parallel()
	r := start(t, job{TTL: long, Grace: long / 4, NoTerminal: true, Script: `
		bash -c 'set -m; sh -c "echo \$\$ >job; exec sleep 600" &'
		(trap 'echo >>terms' TERM; say ready; until test -e go; do sleep 0.05; done) &
		until test -s job; do sleep 0.05; done
		say waiting
		wait`})
	r.hears("ready")
	r.hears("waiting")
	other := r.pidIn("job")
	r.kill(unix.SIGTERM)
	eventually(t, "the job has ended", func() bool { p := r.child(other); return p.pid == 0 || p.ended() })
	eventually(t, "the worker has got SIGTERM", func() bool { return r.terms() > 0 })
	r.tell("go")
	if o := r.result(); o.Code != -int(unix.SIGTERM) || r.terms() != 1 {
		t.Errorf("the worker has got SIGTERM %d times: %+v", r.terms(), o)
	}
}

// The command has ended, and its worker cleans up after a SIGTERM. Then the lock is lost, or nobody
// renews it. The daemon must end, and the worker must get no second SIGTERM.
func TestLossDuringTheCleanupBringsNoSecondSIGTERM(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*rig){
		"supervisor": func(r *rig) { r.tell("ready") },
		"watchdog":   func(r *rig) { r.kill(unix.SIGKILL) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The daemon stays the worker's child, so the watchdog finds it without a supervisor.
			r := start(t, job{TTL: long, Grace: long / 4, LostLater: true, NoTerminal: true, Script: `
				(setsid sh -c 'echo $$ >daemon; exec sleep 45' &
				trap 'echo >>terms' TERM; trap 'say resized' WINCH; say waiting; until test -e go; do sleep 0.02; done) &
				until test -s daemon && test -e waiting; do sleep 0.02; done`})
			defer r.tell("go")
			eventually(t, "the worker has got SIGTERM", func() bool { return r.terms() > 0 })
			r.kill(unix.SIGWINCH)
			r.hears("resized") // so the supervisor has noted its SIGTERM
			daemon := r.pidIn("daemon")
			lose(r)
			eventually(t, "the daemon has ended", func() bool { p := r.child(daemon); return p.pid == 0 || p.ended() })
			r.tell("go")
			r.died()
			if n := r.terms(); n != 1 {
				t.Errorf("the worker has got SIGTERM %d times", n)
			}
		})
	}
}

// The lock is lost, and the supervisor is stopped after its SIGTERM. Another holder may run already,
// so SIGKILL must not wait for the last end.
func TestLossBringsSIGKILLWithoutTheSupervisor(t *testing.T) {
	t.Parallel()
	r := start(t, job{Script: countsSIGTERM, TTL: long, Grace: time.Second, LostLater: true, NoTerminal: true})
	eventually(t, "the command has got SIGTERM", func() bool { return r.terms() > 0 || r.gone.Load() })
	_ = r.cmd.Process.Signal(unix.SIGSTOP) // on a slow machine, it may have ended
	r.died()
}

// The supervisor tells of a loss, and is killed before its SIGTERM. Then the watchdog must send that.
//
// It is not parallel: a slow start of the watchdog continues the supervisors that other tests have stopped.
func TestLossBringsSIGTERMIfTheSupervisorIsKilled(t *testing.T) {
	group := byHand(t, nil, nil).family.group
	dog, err := startWatchdog(os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	defer dog.dismiss()
	for _, o := range []order{{Group: group, Grace: long / 4, End: Now().Add(long)}, {KillAt: Now().Add(long / 4)}} {
		if err := dog.tell(o); err != nil {
			t.Fatal(err)
		}
	}
	_ = dog.orders.Close() // as at the supervisor's death
	eventually(t, "the command has ended", func() bool { p, _, _ := readProcess(os.ReadFile, group); return p.ended() })
}

// ^Z and fg have both come while the supervisor was busy. If it stopped the command for a
// moment, it could take the command's next stop for that ^Z, and stop the job again.
//
// It is not parallel: nothing else may be started while this process starts a gate.
func TestStopThatIsOverIsNotPassedOn(t *testing.T) {
	const between = 10000 // gives the command time to hear a SIGTSTP before SIGCONT drops it
	signals, ready := make(chan os.Signal, between+3), filepath.Join(t.TempDir(), "ready")
	s := &supervisor{end: Now().Add(long), family: family{known: map[int]int{}}, Spec: Spec{
		Path: "/bin/sh", Args: []string{"sh", "-c", `trap 'exit 1' TSTP; trap 'exit 0' USR1; : >"$0"; while :; do :; done`, ready},
		Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr, Signals: signals,
	}}
	defer s.last.close()
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the command has set its traps", func() bool { _, err := os.Stat(ready); return err == nil })
	signals <- unix.SIGTSTP
	for range between {
		signals <- unix.SIGWINCH
	}
	signals <- unix.SIGCONT
	signals <- unix.SIGUSR1
	if result, err := s.run(); err != nil || !result.State.Success() {
		t.Errorf("%v, %v", result.State, err)
	}
}

// The user has called the command off while raftlock was starting. If the gate opened first,
// a short command could do all its work before the signal.
//
// It is not parallel: nothing else may be started while this process starts a gate.
func TestSignalBeforeTheStartKeepsTheCommandFromRunning(t *testing.T) {
	for _, sig := range []unix.Signal{unix.SIGINT, unix.SIGTERM} {
		signals, ran := make(chan os.Signal, 1), filepath.Join(t.TempDir(), "ran")
		signals <- sig
		s := &supervisor{end: Now().Add(long), family: family{known: map[int]int{}}, Spec: Spec{
			Path: "/bin/sh", Args: []string{"sh", "-c", `: >"$0"`, ran},
			Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr, Signals: signals,
		}}
		if err := s.start(); err != nil {
			t.Fatal(err)
		}
		// On a busy machine, the supervisor's next turn may come this late.
		eventually(t, "the child has ended", func() bool { p, _, _ := readProcess(os.ReadFile, s.child.pid); return p.ended() })
		result, err := s.run()
		s.last.close()
		if _, missing := os.Stat(ran); missing == nil || err != nil || s.child.killedBy != sig {
			t.Errorf("%v: the command has run: %t; %v, %v", sig, missing == nil, result.State, err)
		}
	}
}

// systemd sends its signal to all processes of a service. The command may catch it and exit while
// the supervisor's copy is still on its way. That copy must not count as a later SIGINT.
//
// It is not parallel: Run continues stopped children of this process.
func TestSIGINTOnItsWayAtTheEndIsNotLate(t *testing.T) {
	caught, signals, delivered := filepath.Join(t.TempDir(), "caught"), make(chan os.Signal, 1), false
	flush := func() {
		if _, err := os.Stat(caught); err == nil && !delivered {
			delivered = true
			signals <- unix.SIGINT
		}
	}
	result, err := Run(Spec{
		Path: "/bin/sh", Args: []string{"sh", "-c", `: >"$0"`, caught}, Stdin: os.Stdin, Stdout: os.Stderr, Stderr: os.Stderr,
		End: Now().Add(long), Signals: signals, FlushSignals: flush,
	})
	flush()
	if err != nil || result.Interrupted || len(signals) > 0 {
		t.Errorf("%+v, %v; %d signals are left for the caller", result, err, len(signals))
	}
}
