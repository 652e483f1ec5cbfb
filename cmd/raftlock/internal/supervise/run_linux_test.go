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
	"runtime"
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

// Shells, env and flock run a script without #! with /bin/sh. A foreign binary is no script.
func TestScriptWithoutInterpreter(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]outcome{
		`test "$1" = -c && exit 7`: {Code: 7},
		"exit 7\n\x00":             {Code: 7}, // an archive may follow the script
		"\x7fELF\x02\x00\nexit 7":  {Error: "exec format error"},
	} {
		// A child that another test forks could inherit a file that is open for writing, and keep it busy.
		path := filepath.Join(t.TempDir(), "program")
		write := exec.Command("sh", "-c", `cat >"$0" && chmod +x "$0"`, path)
		write.Stdin = strings.NewReader(content)
		if err := write.Run(); err != nil {
			t.Fatal(err)
		}
		if o := start(t, job{Path: path, TTL: long}).result(); o.Code != want.Code || !strings.HasSuffix(o.Error, want.Error) {
			t.Errorf("%q: %+v", content, o)
		}
	}
}

// Near a limit on tasks, the gate may crash. Its exit code is not the command's.
func TestCrashOfTheGateIsAnError(t *testing.T) {
	t.Parallel()
	if o := start(t, job{Path: crashing, TTL: long}).result(); !strings.Contains(o.Error, "start the command") {
		t.Errorf("%+v", o)
	}
}

// A ^Z may stop the gate before it has become the command. The supervisor must go on with its work.
func TestStoppedGateIsContinued(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]outcome{
		"/bin/sh":  {Code: 5},
		"/no/such": {Error: "execute /no/such: no such file or directory"},
	} {
		r := start(t, job{Path: path, Script: "exit 5", TTL: long, StopGate: true, NoTerminal: true})
		r.hears("gate")
		gate := r.pidIn("gate")
		eventually(t, "the gate is stopped", func() bool { return r.child(gate).state == 'T' })
		r.kill(unix.SIGCONT)
		if o := r.result(); o.Code != want.Code || o.Error != want.Error {
			t.Errorf("%s: %+v", path, o)
		}
	}
}

// An exec may take long, as on a network file system. The supervisor must go on with its work.
func TestSlowExecIsSupervised(t *testing.T) {
	t.Parallel()
	for _, want := range []Reason{ByItself, LockLost} {
		program, awaited := leasedProgram(t)
		r := start(t, job{Path: program, TTL: long, LostLater: true, NoTerminal: true})
		eventually(t, "the exec waits", awaited)
		if want == ByItself {
			r.kill(unix.SIGTERM)
		} else if err := os.WriteFile(filepath.Join(r.dir, "ready"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if o := r.result(); o.Reason != want || o.Code >= 0 || o.Error != "" {
			t.Errorf("%+v, want the reason %d and a signal", o, want)
		}
	}
}

// A signal during a slow exec reaches the gate. It must do there what it does to a command
// that has just started.
func TestSignalDuringASlowExec(t *testing.T) {
	t.Parallel()
	for _, sig := range []unix.Signal{unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2} {
		program, awaited := leasedProgram(t)
		r := start(t, job{Path: program, TTL: long, NoTerminal: true})
		eventually(t, "the exec waits", awaited)
		r.kill(sig)
		if o := r.result(); o.Code != -int(sig) || o.Error != "" {
			t.Errorf("%+v, want an end by %v", o, sig)
		}
	}
}

// leasedProgram makes a program whose exec waits for a lease. awaited reports whether one waits.
func leasedProgram(t *testing.T) (path string, awaited func() bool) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "program")
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o700)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	if _, err := unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skip("no leases here: ", err)
	}
	return path, func() bool {
		lease, err := unix.FcntlInt(file.Fd(), unix.F_GETLEASE, 0)
		return err == nil && lease != unix.F_WRLCK
	}
}

// Just after the fork, the gate is still in the supervisor's group, and gets its signals.
// It must not stop for them: the SIGCONT for that group would come when it has left.
func TestStopOfTheJobDuringTheFork(t *testing.T) {
	t.Parallel()
	for round := range testsize.Pick(2, 60) { // few rounds hit the moment
		// In a session of its own, the supervisor does not stop for these. It would pass SIGTSTP on.
		sig := []unix.Signal{unix.SIGTTIN, unix.SIGTTOU}[round%2]
		r := start(t, job{Script: "say run", TTL: long, NoTerminal: true})
		for limit := Now().Add(patience); !r.has("run"); {
			if Now() > limit {
				t.Fatalf("%v: the command does not start", sig)
			}
			_ = unix.Kill(-r.cmd.Process.Pid, sig) // it may have ended
		}
		if o := r.result(); o.Code != 0 || o.Error != "" {
			t.Errorf("%v: %+v", sig, o)
		}
	}
}

// This is the same promise without a race. The command must not inherit the blocked signals.
func TestOnlyTheGateBlocksStops(t *testing.T) {
	t.Parallel()
	blocked := func(file string) uint64 {
		status, _ := os.ReadFile(file)
		_, rest, _ := strings.Cut(string(status), "SigBlk:")
		var mask uint64
		if _, err := fmt.Sscanf(rest, "%x", &mask); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		return mask >> (unix.SIGTSTP - 1) & 0b111 // and SIGTTIN and SIGTTOU
	}
	r := start(t, job{Script: "exec cat /proc/self/status >status", TTL: long, StopGate: true, NoTerminal: true})
	r.hears("gate")
	gate := r.pidIn("gate")
	eventually(t, "the gate is stopped", func() bool { return r.child(gate).state == 'T' })
	if mask := blocked(fmt.Sprintf("/proc/%d/status", gate)); mask != 0b111 {
		t.Errorf("the gate blocks %03b", mask)
	}
	r.kill(unix.SIGCONT)
	r.result()
	if mask := blocked(filepath.Join(r.dir, "status")); mask != 0 {
		t.Errorf("the command blocks %03b", mask)
	}
}

// SIGSTOP cannot be blocked. It may stop the watchdog or the gate just as that leaves the
// supervisor's group, and the SIGCONT for the group then misses it.
func TestSIGSTOPOfTheJobDuringTheFork(t *testing.T) {
	t.Parallel()
	if runtime.GOMAXPROCS(0) == 1 {
		t.Skip("with one processor, no goroutine runs during a fork")
	}
	for range testsize.Pick(2, 60) { // few rounds hit the moment
		r := start(t, job{Script: "say run", TTL: long, NoTerminal: true})
		for limit := Now().Add(patience); !r.has("run"); {
			if Now() > limit {
				t.Fatal("the command does not start")
			}
			_ = unix.Kill(-r.cmd.Process.Pid, unix.SIGSTOP) // it may have ended
			_ = unix.Kill(-r.cmd.Process.Pid, unix.SIGCONT)
		}
		if o := r.result(); o.Code != 0 || o.Error != "" {
			t.Errorf("%+v", o)
		}
	}
}

// Where /proc tells of others, nobody could say who is left of a command.
func TestForeignProcessTable(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), jobEnv+`={"Script":"exit 0","TTL":60000000000}`)
	cmd.SysProcAttr = &unix.SysProcAttr{Cloneflags: unix.CLONE_NEWPID}
	cmd.WaitDelay = patience
	out, err := cmd.Output()
	if errors.Is(err, unix.EPERM) {
		t.Skip("only root can make a PID namespace")
	}
	if err != nil || !strings.Contains(string(out), "another PID namespace") {
		t.Errorf("%v %s", err, out)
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

// A family of which each member begets the next and ends at once is never seen
// alive for long, and ended all the same.
func TestChainIsEnded(t *testing.T) {
	t.Parallel()
	// No shell function: dash ends that chain after 1000 calls. After a failure, the
	// removal of the directory ends this one.
	r := startReady(t, job{Script: "trap '' TERM\necho 'sh chain &' >chain\nsay ready\nsh chain", Renew: true}, nil)
	r.kill(unix.SIGKILL)
	before(t, r.died(), r.lastEnd(), "ended before the end")
}

// A watchdog that is stopped does nothing; then the supervisor does it.
func TestStoppedWatchdog(t *testing.T) {
	t.Parallel()
	r := startReady(t, job{Script: "trap '' TERM\n" + forever}, nil)
	dog := r.watchdog()
	if err := unix.Kill(dog, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	at := r.died()
	if o := r.result(); o.Reason != OutOfTime {
		t.Errorf("%+v", o)
	}
	before(t, at, r.end, "ended before the end")
	if p := r.child(dog); p.pid != 0 && !p.ended() {
		t.Errorf("the watchdog is left behind: %+v", p)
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

// What ends a process, or stops it, passes a watchdog by.
func TestWatchdogIsDeaf(t *testing.T) {
	t.Parallel()
	r := start(t, job{Script: "say ready\nuntil test -e go; do sleep 0.1; done\n", TTL: long})
	r.hears("ready")
	for _, sig := range deaf() {
		if err := unix.Kill(r.watchdog(), sig.(unix.Signal)); err != nil {
			t.Fatal(err)
		}
	}
	r.tell("go")
	if o := r.result(); o.Reason != ByItself || o.Code != 0 {
		t.Errorf("%+v", o)
	}
}

// Run does not return while something of the command's group or jobs runs; a
// daemon may.
func TestLeftBehind(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"willing":  "sleep 60 &",
		"stubborn": "(trap '' TERM; say ready; while :; do sleep 1; done) &\nuntil test -e ready; do sleep 0.1; done",
		"job":      inJob(":", "exec sleep 60"),
		"orphan":   "(sh -c 'sleep 60 & sleep 60 &' &)\nsleep 0.2",
		"headless": decapitated(t) + " &\nuntil test -e ready; do sleep 0.1; done",
		// The last SIGKILL to the command's group misses this one. Without a terminal, dash makes no groups.
		"headless job": "bash -c 'set -m; " + decapitated(t) + " &'\nuntil test -e ready; do sleep 0.1; done",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, job{Script: script + "\nexit 3", TTL: long})
			o := r.result()
			if o.Code != 3 || o.Reason != ByItself {
				t.Errorf("%+v", o)
			}
			if r.lives() {
				t.Error("something lives on")
			}
		})
	}
	// Each begets the next and ends, while it is looked whether somebody is left.
	for i := range 6 {
		t.Run(fmt.Sprint("chain ", i), func(t *testing.T) {
			t.Parallel()
			r := start(t, job{Script: "beget() { if test $1 = 0; then exec sleep 60; fi; beget $(($1-1)) & }\nbeget 30 &\nexit 3", TTL: long})
			if o := r.result(); o.Code != 3 || o.Reason != ByItself || r.lives() {
				t.Errorf("%+v, lives %t", o, r.lives())
			}
		})
	}
	t.Run("daemon", func(t *testing.T) {
		t.Parallel()
		r := start(t, job{Script: "setsid sh -c 'echo $$ >daemon; until test -e go; do sleep 0.1; done; echo >done' &\nuntil test -s daemon; do sleep 0.1; done", TTL: long})
		if o := r.result(); o.Code != 0 {
			t.Errorf("%+v", o)
		}
		r.tell("go")
		r.hears("done")
	})
}

// A daemon is left alone, and so are its orphans. However many of them end, Run returns.
//
// It is not parallel: the orphans would slow down every look at the process table.
func TestBusyDaemonIsNotWaitedFor(t *testing.T) {
	// The removal of the directory ends the daemon.
	const daemon = "for i in 1 2 3 4; do while test -e alive; do (true &); done & done; echo >ready"
	r := start(t, job{Script: "setsid sh -c '" + daemon + "' >/dev/null 2>&1 &\nuntil test -e ready; do sleep 0.05; done", TTL: long})
	if o := r.result(); o.Code != 0 || o.Reason != ByItself || !r.lives() {
		t.Errorf("%+v, lives %t", o, r.lives())
	}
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

// A thread that has called PTRACE_TRACEME stays until its parent takes note of its end.
func TestTracedThreadIsReaped(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	run := "exec " + self + " " + traced
	for name, script := range map[string]string{
		"command": run,
		"orphan":  "( (until test -e go; do sleep 0.02; done; " + run + ") & )\nsay go\nuntil test -e ready; do sleep 0.02; done\nexit 3",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if o := start(t, job{Script: script, TTL: long}).result(); o.Code != 3 || o.Reason != ByItself {
				t.Errorf("%+v", o)
			}
		})
	}
}

// A signal stops a command that has called PTRACE_TRACEME. That is not its end.
func TestTracedCommandOutlivesASignal(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if o := start(t, job{Script: "exec " + self + " " + trapped, TTL: long}).result(); o.Code != 3 || o.Reason != ByItself {
		t.Errorf("%+v", o)
	}
}

// While the supervisor takes note of a stop, the command may go on, and stop again as a traced one.
func TestTrapRightAfterAStopIsNotMissed(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r := start(t, job{Script: "echo $$ >command\nsay ready\nexec " + self + " " + trappedOften, TTL: long, NoTerminal: true})
	r.hears("ready")
	command, err := os.FindProcess(r.pidIn("command"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = command.Release() }()
	for end := Now().Add(2 * time.Second); Now() < end; {
		for _, sig := range []unix.Signal{unix.SIGSTOP, unix.SIGCONT} {
			_ = command.Signal(sig)                          // it may have ended
			_ = unix.Nanosleep(&unix.Timespec{Nsec: 1}, nil) // lets the others run
		}
	}
	if o := r.result(); o.Code != 3 || o.Reason != ByItself {
		t.Errorf("%+v", o)
	}
}

func TestParseStat(t *testing.T) {
	for stat, want := range map[string]process{
		"7 (sh) S 1 2 3 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 55":                 {7, 1, 2, 3, 'S', 1, 55},
		"7 (a) Z 9 9 9 (b) T 4 5 6 34816 -1 0 0 0 0 0 0 0 0 0 20 0 8 0 9 1": {7, 4, 5, 6, 'T', 8, 9},
	} {
		if p, ok := parseStat(7, []byte(stat)); !ok || p != want {
			t.Errorf("%s: %+v %t", stat, p, ok)
		}
	}
	// After 248 days, a start time does not fit the int of a 32-bit machine.
	if _, ok := parseStat(7, []byte("7 (sh) S 1 2 3 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 2147483648")); !ok {
		t.Error("a process that started late is overlooked")
	}
	for _, stat := range []string{"", "7 (sh)", "7 (sh) S 1 2 3 0 -1", "7 (sh) S x 2 3 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 55"} {
		if p, ok := parseStat(7, []byte(stat)); ok {
			t.Errorf("%q: %+v", stat, p)
		}
	}
}

// countsSIGTERM is a script that runs until SIGKILL, and adds a byte to the file terms at each SIGTERM.
const countsSIGTERM = "trap 'echo >>terms' TERM; say ready; while :; do sleep 600 & wait; done"

// terms is how many of them that script has got.
func (r *rig) terms() int {
	terms, _ := os.ReadFile(filepath.Join(r.dir, "terms")) // it is not there before the first
	return len(terms)
}

// Many commands give up their cleanup at a second SIGTERM. While there is a watchdog,
// the kernel must not send one for the supervisor's death.
func TestKilledSupervisorBringsNoSecondSIGTERM(t *testing.T) {
	t.Parallel()
	for _, stopped := range []bool{false, true} {
		r := start(t, job{Script: countsSIGTERM, TTL: long, Grace: time.Second, NoTerminal: true})
		r.hears("ready")
		if dog := r.watchdog(); stopped {
			_ = unix.Kill(dog, unix.SIGSTOP) // the next line checks it
			eventually(t, "the watchdog is stopped", func() bool { return r.child(dog).state == 'T' })
			defer func() { _ = unix.Kill(dog, unix.SIGCONT) }() // it may have ended
		}
		r.kill(unix.SIGKILL)
		r.died()
		if n := r.terms(); n > 1 {
			t.Errorf("the command has got SIGTERM %d times", n)
		}
	}
}

// The watchdog is stopped, so the supervisor sends SIGTERM. The watchdog then wakes up, finds
// that it is due, and must not send another one.
func TestWatchdogThatWakesUpSendsNoSecondSIGTERM(t *testing.T) {
	t.Parallel()
	r := startReady(t, job{Script: countsSIGTERM, TTL: 6 * time.Second, Grace: 2 * time.Second, Guard: 100 * time.Millisecond, NoTerminal: true}, nil)
	dog := r.watchdog()
	_ = unix.Kill(dog, unix.SIGSTOP) // on a slow machine, it may have ended
	eventually(t, "the command has got SIGTERM", func() bool { return r.terms() > 0 || !r.lives() })
	_ = unix.Kill(dog, unix.SIGCONT)
	r.died()
	if n := r.terms(); n > 1 {
		t.Errorf("the command has got SIGTERM %d times", n)
	}
}
