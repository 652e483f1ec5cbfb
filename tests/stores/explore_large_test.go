package stores_test

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// largeService is a leader that makes each of its statements in each round. One of them is a
// deposit, one in ten is a fenced transaction, and the others are reads.
type largeService struct {
	statements int
	deposit    func(*depositor, context.Context, int64) error
}

// largeDeposits has a correct deposit, and four with a mistake.
var largeDeposits = map[string]func(*depositor, context.Context, int64) error{
	"correct": func(d *depositor, ctx context.Context, token int64) error {
		return d.fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error { return addOne(ctx, tx) })
	},
	"ignored_token": func(d *depositor, ctx context.Context, _ int64) error { return addOne(ctx, d.db) },
	"write_beside_the_transaction": func(d *depositor, ctx context.Context, token int64) error {
		var balance int
		err := d.fenced.Tx(ctx, "account", token, func(tx *sql.Tx) (err error) {
			balance, err = readBalance(ctx, tx)
			return err
		})
		if err != nil {
			return err
		}
		return writeBalance(ctx, d.db, balance+1)
	},
	"blind_retry": func(d *depositor, ctx context.Context, token int64) (err error) {
		order := d.newOrder()
		for range 2 {
			if err = d.fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error { return book(ctx, tx, order, true) }); err == nil {
				break
			}
		}
		return err
	},
	"two_transactions": func(d *depositor, ctx context.Context, token int64) error {
		if err := d.fencedExec(ctx, token, "UPDATE account SET deposits = deposits + 1"); err != nil {
			return err
		}
		return d.fencedExec(ctx, token, "UPDATE account SET balance = balance + 1")
	},
}

func (d *depositor) fencedExec(ctx context.Context, token int64, statement string) error {
	return d.fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, statement)
		return err
	})
}

func (l largeService) scenario(t *testing.T, s *testcluster.Scenario) {
	source := sqliteFile(t)
	own := connect(t, "sqlite", source)
	createAccount(t, own, fence.SQLite)
	s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
		db, err := p.OpenDB("sqlite", source)
		if err != nil {
			return err
		}
		d := &depositor{Process: p, db: db, fenced: fence.NewDB(db, fence.SQLite)}
		return client.Lead(ctx, p.Client(), "account", func(ctx context.Context, token int64) error {
			return every(ctx, 20*time.Second, func() error { return l.round(ctx, d, token) })
		}, client.WithTTL(10*time.Second))
	})
	checkAccount(t, own)
}

func (l largeService) round(ctx context.Context, d *depositor, token int64) (err error) {
	for i := 0; i < l.statements && ctx.Err() == nil; i++ {
		if i == l.statements/2 {
			err = l.deposit(d, ctx, token)
		} else {
			hundreds[i/100](statement{d, ctx, token, i})
		}
	}
	return err
}

// statement is made at a site of its own: Explore tells steps apart by their three innermost lines.
type statement struct {
	*depositor
	ctx   context.Context
	token int64
	n     int
}

func (s statement) query() string { return fmt.Sprint("SELECT ", s.n) }

func (s statement) write(tx *sql.Tx) error {
	_, err := tx.ExecContext(s.ctx, fmt.Sprint("UPDATE account SET token = ", s.n))
	return err
}

var (
	hundreds = []func(statement){
		func(s statement) { tens[s.n/10%10](s) },
		func(s statement) { tens[s.n/10%10](s) },
		func(s statement) { tens[s.n/10%10](s) },
		func(s statement) { tens[s.n/10%10](s) },
		func(s statement) { tens[s.n/10%10](s) },
		func(s statement) { tens[s.n/10%10](s) },
		func(s statement) { tens[s.n/10%10](s) },
		func(s statement) { tens[s.n/10%10](s) },
		func(s statement) { tens[s.n/10%10](s) },
		func(s statement) { tens[s.n/10%10](s) },
	}
	tens = []func(statement){
		func(s statement) { ones[s.n%10](s) },
		func(s statement) { ones[s.n%10](s) },
		func(s statement) { ones[s.n%10](s) },
		func(s statement) { ones[s.n%10](s) },
		func(s statement) { ones[s.n%10](s) },
		func(s statement) { ones[s.n%10](s) },
		func(s statement) { ones[s.n%10](s) },
		func(s statement) { ones[s.n%10](s) },
		func(s statement) { ones[s.n%10](s) },
		func(s statement) { ones[s.n%10](s) },
	}
	ones = []func(statement){
		func(s statement) { _, _ = s.db.ExecContext(s.ctx, s.query()) },
		func(s statement) { _, _ = s.db.ExecContext(s.ctx, s.query()) },
		func(s statement) { _, _ = s.db.ExecContext(s.ctx, s.query()) },
		func(s statement) { _, _ = s.db.ExecContext(s.ctx, s.query()) },
		func(s statement) { _, _ = s.db.ExecContext(s.ctx, s.query()) },
		func(s statement) { _, _ = s.db.ExecContext(s.ctx, s.query()) },
		func(s statement) { _, _ = s.db.ExecContext(s.ctx, s.query()) },
		func(s statement) { _, _ = s.db.ExecContext(s.ctx, s.query()) },
		func(s statement) { _, _ = s.db.ExecContext(s.ctx, s.query()) },
		func(s statement) { _ = s.fenced.Tx(s.ctx, "account", s.token, s.write) },
	}
)

var damage = regexp.MustCompile(lostDeposit + "|" + bookedTwice)

// explore has the default settings, except for the first seed. It runs in a child process, and
// returns how many seeds it took to find the damage, or 0.
func (l largeService) explore(t *testing.T, firstSeed int) (seeds int, err error) {
	if *childSeed != 0 {
		failed := false
		testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
			if failed {
				t.Fatal("the reruns would only cost time")
			}
			defer func() { failed = t.Failed() }()
			l.scenario(t, s)
		}, testcluster.WithSeeds(*childSeed, 30))
		t.SkipNow()
	}
	err = failInChild(t, "^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$", "", firstSeed)
	if failure := regexp.MustCompile(`seed (\d+) has failed`).FindStringSubmatch(fmt.Sprint(err)); failure != nil && damage.MatchString(err.Error()) {
		seed, _ := strconv.Atoi(failure[1]) // it has only digits
		seeds = seed - firstSeed + 1
	}
	return seeds, err
}

func TestExploreFindsAnIgnoredTokenAmongManyStatements(t *testing.T) {
	if seeds, err := (largeService{100, largeDeposits["ignored_token"]}).explore(t, 1); seeds == 0 || seeds > 5 {
		t.Errorf("found after %d seeds: %v", seeds, err)
	}
}

func TestMeasureExploreLargeServices(t *testing.T) {
	testsize.MeasureOnly(t)
	for _, statements := range []int{10, 100, 1000} {
		for _, name := range slices.Sorted(maps.Keys(largeDeposits)) {
			t.Run(fmt.Sprint(statements, "_", name), func(t *testing.T) {
				largeService{statements, largeDeposits[name]}.measure(t, name == "correct")
			})
		}
	}
}

func (l largeService) measure(t *testing.T, correct bool) {
	runs, before := cmp.Or(*exploreRuns, 20), childCPU.Load()
	var needed []int
	for run := range runs {
		seeds, err := l.explore(t, 1000*run+1)
		if seeds > 0 {
			needed = append(needed, seeds)
		}
		if err != nil && (correct || seeds == 0) {
			t.Errorf("run %d: %v", run, err)
		}
	}
	slices.Sort(needed)
	t.Logf("found in %d of %d runs, after %v seeds; %.1f s of CPU per run", len(needed), runs, needed, time.Duration(childCPU.Load()-before).Seconds()/float64(runs))
	if !correct && len(needed)*20 < runs*19 {
		t.Error("Explore has missed the mistake too often")
	}
}
