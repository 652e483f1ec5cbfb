package stores_test

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/examples/recipes"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// sweepers are the processes of internal/sweeper.
type sweepers struct {
	*shop
	program string
	running map[int64]*exec.Cmd
}

// start returns a function that waits until the process is ready.
func (s sweepers) start() (ready func()) {
	cmd := exec.Command(s.program, s.source, testport.Reserve(s.t), s.t.TempDir())
	cmd.Stderr, cmd.SysProcAttr = s.t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	must(s.t, err)
	must(s.t, cmd.Start())
	s.running[int64(cmd.Process.Pid)] = cmd
	s.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // it may have ended
	return func() {
		_, err := bufio.NewReader(out).ReadString('\n')
		must(s.t, err)
	}
}

// signal checks the most memory that the process has had. It returns a function that waits for its end.
func (s sweepers) signal(pid int64, signal syscall.Signal) (wait func() error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must(s.t, err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	_, err = fmt.Sscan(peak, &kib)
	must(s.t, err)
	s.t.Logf("%v at a peak of %d MiB, after %d commits", signal, kib>>10, s.number(fmt.Sprint("SELECT count(*) FROM digests WHERE pid = ", pid)))
	if kib >= 60<<10 {
		s.t.Error("that is too much memory")
	}
	cmd := s.running[pid]
	delete(s.running, pid)
	must(s.t, cmd.Process.Signal(signal))
	return cmd.Wait
}

// interrupt signals the process that sweeps, while its transactions are open.
func (s sweepers) interrupt(signal syscall.Signal) (wait func() error) {
	tx, err := s.pool.BeginTx(s.ctx, nil)
	must(s.t, err)
	defer tx.Rollback()
	_, err = tx.Exec("LOCK digests IN SHARE MODE")
	must(s.t, err)
	const blocked = "SELECT coalesce(max(application_name::int), 0) FROM pg_stat_activity WHERE wait_event = 'relation' AND query LIKE 'INSERT INTO digests%'"
	s.await(blocked)
	return s.signal(s.number(blocked), signal)
}

// Each of 5 000 rows is due three times, 20 s apart.
func TestLongRowsInProcesses(t *testing.T) {
	testsize.LongOnly(t)
	const rows, rounds, every = 5000, 3, 20
	source, program := startPostgreSQL(t), filepath.Join(t.TempDir(), "sweeper")
	if out, err := exec.Command("go", "build", "-o", program, "./internal/sweeper").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s := sweepers{database{dialect: fence.PostgreSQL, driver: "pgx", source: source}.open(t), program, map[int64]*exec.Cmd{}}
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience) // a busy machine falls behind the due times
	defer cancel()
	s.ctx = ctx
	s.exec(recipes.RowsSchema, "CREATE TABLE digests (id TEXT, due BIGINT, pid BIGINT)")
	for _, ready := range []func(){s.start(), s.start(), s.start()} {
		ready()
	}
	first := time.Now().Unix() / every * every
	last := first + (rounds-1)*every
	s.exec(fmt.Sprintf("INSERT INTO row_jobs SELECT 'shop/digests', 'tenant-' || n, '@every %[1]ds', %[2]d, %[2]d + n %% %[1]d FROM generate_series(1, %[3]d) n", every, first, rows))

	s.await("SELECT count(*) / 2000 FROM digests")
	old := slices.Collect(maps.Keys(s.running))
	s.start()()
	must(t, s.interrupt(syscall.SIGTERM)())
	for _, pid := range old {
		if s.running[pid] != nil {
			s.start()()
			must(t, s.signal(pid, syscall.SIGTERM)())
		}
	}
	s.await("SELECT count(*) / 6000 FROM digests")
	wantText(t, s.interrupt(syscall.SIGKILL)(), "killed")
	if s.number(fmt.Sprint("SELECT count(*) FROM row_jobs WHERE due <= ", last)) == 0 {
		t.Error("the kill has come after the last due time")
	}
	s.start()()

	s.await(fmt.Sprintf("SELECT min(due) - %d FROM row_jobs", last))
	for pid := range s.running {
		must(t, s.signal(pid, syscall.SIGTERM)())
	}
	s.wantRows(fmt.Sprint("digests WHERE due <= ", last), rows*rounds)
	s.wantRows("(SELECT FROM digests GROUP BY id, due HAVING count(*) > 1) repeats", 0)
	s.wantRows("row_jobs WHERE failures > 0", 0)
}
