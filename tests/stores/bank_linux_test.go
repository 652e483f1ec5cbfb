package stores_test

import (
	"context"
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/schedule"
)

const (
	bankTTL   = 2 * time.Second
	bankTotal = 2_000_000
)

// TestBank has three processes move money and run a job, while holders are frozen and killed.
func TestBank(t *testing.T) {
	if source := os.Getenv("BANK_DATABASE"); source != "" {
		runTeller(t, source, os.Getenv("BANK_MODE") == "fenced")
		return
	}
	t.Parallel()
	for _, mode := range []string{"fenced", "unfenced"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			b := openBank(t, mode)
			b.thaw(b.interrupt("after-read", syscall.SIGSTOP))
			b.thaw(b.interrupt("inside-write", syscall.SIGSTOP))
			b.restart(b.interrupt("inside-write", syscall.SIGKILL))
			b.restart(b.interrupt("after-job", syscall.SIGKILL))

			excess := b.number("SELECT (SELECT sum(balance) FROM checking) + (SELECT sum(balance) FROM savings)") - bankTotal
			repeats := b.number("SELECT count(*) - count(DISTINCT n) FROM orders")
			t.Logf("%d transfers, %d due times; the total is off by %d, and %d runs were repeated", b.number(transfers), b.number(dueTimes), excess, repeats)
			if safe := mode == "fenced"; (excess == 0) != safe || (repeats == 0) != safe {
				t.Error("want both kinds of damage without fencing, and none with it")
			}
		})
	}
}

const (
	transfers = "SELECT sum(balance) FROM savings"
	dueTimes  = "SELECT count(DISTINCT n) FROM orders"
)

// bank controls its tellers through files in their working directory.
type bank struct {
	*shop
	dir     string
	env     []string
	tellers map[string]*exec.Cmd
}

func openBank(t *testing.T, mode string) *bank {
	d := database{dialect: fence.PostgreSQL, driver: "pgx", source: startPostgreSQL(t)}
	b := &bank{shop: d.open(t), dir: t.TempDir(), tellers: map[string]*exec.Cmd{}}
	b.exec("CREATE TABLE checking (id INT PRIMARY KEY, balance INT NOT NULL)", "INSERT INTO checking VALUES (0, 1000000), (1, 1000000)",
		"CREATE TABLE savings (id INT PRIMARY KEY, balance INT NOT NULL)", "INSERT INTO savings VALUES (0, 0), (1, 0), (2, 0)")
	addresses, text := []string{testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)}, secret.New()
	b.env = []string{"BANK_DATABASE=" + d.source, "BANK_MODE=" + mode, "RAFTLOCK_JOIN=" + strings.Join(addresses, ","), "RAFTLOCK_SECRET=" + text}
	for _, name := range []string{"n1", "n2", "n3"} {
		b.start(name)
	}
	keys, err := secret.Parse(text)
	must(t, err)
	source, err := certs.Open(keys.TLS(), certs.Files{}, nil)
	must(t, err)
	dialer := peerwire.NewDialer(source, peerwire.CheckHost, nil)
	defer dialer.Close()
	must(t, operator.Operator{Transport: dialer, Addresses: addresses}.Init(b.ctx, protocol.InitRequest{}))
	for name := range b.tellers {
		b.awaitFile(name + ".works")
	}
	return b
}

func (b *bank) start(name string) {
	self, err := os.Executable()
	must(b.t, err)
	cmd := exec.CommandContext(b.ctx, self, "-test.run=^TestBank$")
	cmd.Env = append([]string{"RAFTLOCK_NAME=" + name, "RAFTLOCK_DATA_DIR=" + name}, b.env...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = b.dir, b.t.Output(), b.t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(b.t, cmd.Start())
	b.t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	b.tellers[name] = cmd
}

func (b *bank) awaitFile(pattern string) string {
	b.t.Helper()
	for ; ; time.Sleep(10 * time.Millisecond) {
		if found, _ := filepath.Glob(filepath.Join(b.dir, pattern)); len(found) > 0 {
			return filepath.Base(found[0])
		}
		must(b.t, b.ctx.Err())
	}
}

// interrupt signals the next teller that reaches a point, and waits until the others have done more work.
func (b *bank) interrupt(point string, signal syscall.Signal) (name string) {
	must(b.t, os.WriteFile(filepath.Join(b.dir, point), nil, 0o600))
	name = strings.TrimSuffix(b.awaitFile("*.trapped"), ".trapped")
	must(b.t, b.tellers[name].Process.Signal(signal))
	moved, ran := b.number(transfers), b.number(dueTimes)
	for b.number(transfers) < moved+10 || b.number(dueTimes) == ran {
		time.Sleep(50 * time.Millisecond)
	}
	must(b.t, os.Remove(filepath.Join(b.dir, name+".works")))
	must(b.t, os.Remove(filepath.Join(b.dir, name+".trapped")))
	return name
}

func (b *bank) thaw(name string) {
	must(b.t, b.tellers[name].Process.Signal(syscall.SIGCONT))
	b.awaitFile(name + ".works")
}

func (b *bank) restart(name string) {
	_ = b.tellers[name].Wait() // it was killed
	b.start(name)
	b.awaitFile(name + ".works")
}

// trap holds up the first teller that finds the file of this point.
func trap(point string) {
	own := os.Getenv("RAFTLOCK_NAME") + ".trapped"
	for err := os.Rename(point, own); err == nil; _, err = os.Stat(own) {
		time.Sleep(10 * time.Millisecond)
	}
}

// runTeller runs until it is killed. Its statements ignore the hold's context, as those in flight do.
func runTeller(t *testing.T, source string, isFenced bool) {
	ctx := t.Context()
	cfg, err := embed.ConfigFromEnv()
	must(t, err)
	member, err := embed.Start(ctx, cfg)
	must(t, err)
	fenced := fence.NewDB(connect(t, "pgx", source), fence.PostgreSQL, fence.WithIdleTimeout(bankTTL))
	must(t, fenced.CreateTable(ctx))
	inTx, once := txFunc(fenced.Tx), fenced.Once
	if !isFenced {
		inTx = unfenced(connect(t, "pgx", source+" idle_in_transaction_session_timeout="+bankTTL.String()))
		once = func(ctx context.Context, name string, token int64, _ time.Time, fn func(*sql.Tx) error) (bool, error) {
			return true, inTx(ctx, name, token, fn)
		}
	}
	go func() {
		panic(schedule.Run(ctx, member.Client(), "report", "@every 1s", func(held context.Context, due time.Time, token int64) error {
			ran, err := once(ctx, "report", token, due, order(due.Unix()))
			if ran && held.Err() == nil {
				trap("after-job")
			}
			return err
		}, schedule.WithCatchUp(schedule.All), schedule.WithLock(client.WithTTL(bankTTL))))
	}()
	for turn := 0; ; turn++ {
		err := client.Do(ctx, member.Client(), "accounts", func(_ context.Context, token int64) error {
			return transfer(ctx, inTx, token, turn%2, turn%3)
		}, client.WithTTL(bankTTL))
		if err == nil {
			must(t, os.WriteFile(cfg.Name+".works", nil, 0o600))
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// transfer moves one coin. Every lost update creates money, so two cannot cancel out.
func transfer(ctx context.Context, inTx txFunc, token int64, from, to int) error {
	var balance int
	err := inTx(ctx, "accounts", token, func(tx *sql.Tx) error {
		return tx.QueryRow("SELECT balance FROM checking WHERE id = $1", from).Scan(&balance)
	})
	if err != nil {
		return err
	}
	trap("after-read")
	return inTx(ctx, "accounts", token, func(tx *sql.Tx) error {
		if _, err := tx.Exec("UPDATE checking SET balance = $1 WHERE id = $2", balance-1, from); err != nil {
			return err
		}
		trap("inside-write")
		_, err := tx.Exec("UPDATE savings SET balance = balance + 1 WHERE id = $1", to)
		return err
	})
}
