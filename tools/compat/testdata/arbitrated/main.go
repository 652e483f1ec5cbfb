// Command arbitrated writes and verifies what an instance stores with an arbiter and no data directory.
// It runs in the fixture's directory, and is built in the module tests/stores, which has SQLite.
//
//	arbitrated write    finishes work, runs a fenced job, takes a lock, admits a newcomer, and exits uncleanly
//	arbitrated rows     starts on a new machine
//	arbitrated own      does so with the generated secret as the user's own
//	arbitrated files    starts beside the default directory and the mirror that write has left
//	arbitrated stop     stops gracefully while a lock is held
//	arbitrated resume   starts on a new machine after that
//
// The first four take the number of pieces of work as the second argument. All of them but write take the path of the raftlock command as the third.
package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	_ "modernc.org/sqlite"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/schedule"
)

// period is the longest that a cluster accepts. The fixture is of use until it has passed.
const period = 10 * 365 * 24 * time.Hour

func main() {
	time.AfterFunc(3*time.Minute, func() { log.Fatal("timed out") })
	home, store := must(os.MkdirTemp("", "home")), arbiter.OpenSQL("sqlite", "db", "billing")
	defer os.RemoveAll(home)
	check(os.Setenv("XDG_CACHE_HOME", home))
	location := reflect.ValueOf(store).Elem().FieldByName("location").String() // the builds share no method for it
	name := sha256.Sum256(fmt.Appendf(nil, `%q %q "" ""`, must(os.Hostname()), location))
	prefix := fmt.Sprintf("v2-%x-", name[:8])
	places := map[string]string{"directory": home + "/raftlock/" + prefix, "mirror": fmt.Sprintf("/dev/shm/raftlock-%d/%s", os.Getuid(), prefix)}
	switch os.Args[1] {
	case "write":
		write(store, places)
		return
	case "stop":
		stopWithGrant(store)
		return
	case "resume":
		describeGrant(store)
		return
	case "files":
		for fixture, place := range places {
			check(os.MkdirAll(filepath.Dir(place), 0o700))
			check(os.CopyFS(place+"1", os.DirFS(fixture)))
			defer os.RemoveAll(place + "1")
		}
	}
	verify(store)
}

func write(store arbiter.Store, places map[string]string) {
	check(os.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")) // a pod's directory has a mirror
	c := start(store, "").Client()
	finishWork(c)
	runJob(c)
	awaitKey("$.record.work.apart") // the work is in its own rows alone
	check(os.WriteFile("token", fmt.Append(nil, take(c)), 0o600))
	for fixture, place := range places {
		check(os.CopyFS(fixture, os.DirFS(must(filepath.Glob(place + "*"))[0])))
	}
	open(arbiter.OpenSQL("sqlite", "db", "billing"), "")
	awaitKey("$.record.admission.applications[0].sealed")
	for _, mirror := range must(filepath.Glob(places["mirror"] + "*")) {
		check(os.RemoveAll(mirror))
	}
}

func stopWithGrant(store arbiter.Store) {
	m := start(store, "")
	got := must(m.Client().Acquire(context.Background(), &client.AcquireRequest{LockID: "export", ClientID: "shop", TTL: period, Metadata: map[string]string{"page": "7"}}))
	check(os.WriteFile("token", fmt.Append(nil, got.Lock.Version), 0o600))
	check(m.Close())
	awaitKey("$.record.closed.grants.packed")
}

func describeGrant(store arbiter.Store) {
	m := start(store, "")
	defer m.Close()
	next := take(m.Client())
	lock := must(m.Client().GetLocks(context.Background(), &client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: "export"}})).Locks[0]
	fmt.Printf("owner: %s, metadata: %v, same token: %v, a free lock's token is higher: %v",
		lock.OwnerID, lock.Metadata, lock.Version == storedToken(), next > storedToken())
}

func storedToken() int64 { return must(strconv.ParseInt(string(must(os.ReadFile("token"))), 10, 64)) }

func awaitKey(path string) {
	for query(path) == "" {
		time.Sleep(100 * time.Millisecond)
	}
}

// runJob returns after one run, which commits through package fence.
func runJob(c client.Client) {
	db := database()
	defer db.Close()
	fenced := fence.NewDB(db, fence.SQLite)
	check(fenced.CreateTable(context.Background()))
	ctx, stop := context.WithCancel(context.Background())
	err := schedule.Run(ctx, c, "report", "@every 2s", func(ctx context.Context, due time.Time, token int64) error {
		defer stop()
		must(fenced.Once(ctx, "report", token, due, nothing))
		return nil
	}, schedule.WithLock(client.WithTTL(3*time.Second)))
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

func nothing(*sql.Tx) error { return nil }

func describeJobs(c client.Client) (jobs []string) {
	records := must(c.GetLocks(context.Background(), &client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: "report:job:*:done", OnlyHeld: true}}))
	for _, record := range records.Locks {
		attempts := must(schedule.History(context.Background(), c, "report"))
		jobs = append(jobs, fmt.Sprintf("%q has %s", record.Metadata["schedule"], attempts[0].Result))
	}
	return jobs
}

// describeFence uses the stored rows with an old token, and with a new holder's.
func describeFence(c client.Client) string {
	db := database()
	defer db.Close()
	var stored, due int64
	if db.QueryRow("SELECT token, due FROM raftlock_fences JOIN raftlock_fences_runs USING (name)").Scan(&stored, &due) != nil {
		return "no tables"
	}
	fenced, found := fence.NewDB(db, fence.SQLite), []string{}
	check(fenced.CreateTable(context.Background()))
	if db.QueryRow("SELECT token FROM raftlock_fences WHERE token < 0").Scan(new(int64)) == nil {
		found = append(found, "name has a service") // the new holder below must pass for it
	}
	if errors.Is(fenced.Tx(context.Background(), "report", stored-1, nothing), fence.ErrStale) {
		found = append(found, "old token is stale")
	}
	check(client.Do(context.Background(), c, "report", func(ctx context.Context, token int64) error {
		if !must(fenced.Once(ctx, "report", token, time.Unix(0, due), nothing)) {
			found = append(found, "old run is skipped")
		}
		if must(fenced.Once(ctx, "report", token, time.Unix(2, due), nothing)) {
			found = append(found, "new run commits")
		}
		return nil
	}))
	return strings.Join(found, ", ")
}

// generatedSecret is in the record, or else in the instance's directory.
func generatedSecret() string {
	state := must(os.ReadFile("directory/data/instance/state.json"))
	return cmp.Or(query("$.secret"), string(regexp.MustCompile(`raftlock1_\w+`).Find(state)))
}

func verify(store arbiter.Store) {
	secret, cluster := generatedSecret(), query("$.record.cluster")
	m := start(store, map[string]string{"own": secret}[os.Args[1]])
	defer m.Close()
	repeated, token := finishWork(m.Client()), take(m.Client())
	list := exec.Command(os.Args[3], "ls", "--endpoints", m.ClientAddr(), "--timeout", "5s")
	list.Env = append(os.Environ(), "RAFTLOCK_SECRET="+secret)
	fmt.Printf("repeated work: %d, higher token: %v, same cluster: %v, secret is stored: %v, old secret works: %v", repeated,
		token > storedToken(),
		cluster != "" && cluster == query("$.record.cluster"), query("$.secret") != "", list.Run() == nil)
	fmt.Printf(", jobs: %v, fence: %s", describeJobs(m.Client()), describeFence(m.Client()))
}

func start(store arbiter.Store, secret string) *embed.Member {
	m := open(store, secret)
	<-m.Ready()
	return m
}

func open(store arbiter.Store, secret string) *embed.Member {
	return must(embed.Open(embed.Config{
		Arbiter: store, Secret: secret, ArbiterGrace: 10 * time.Second, ListenPeer: "127.0.0.1:0", Limits: raftlock.Limits{DefaultTTL: 3 * time.Second, MaxTTL: period},
	}))
}

// finishWork returns how many pieces have run.
func finishWork(c client.Client) (ran int) {
	for n := range must(strconv.Atoi(os.Args[2])) {
		must(client.Once(context.Background(), c, fmt.Sprint("invoice/", n), period, func(context.Context, int64) error {
			ran++
			return nil
		}, client.WithTTL(3*time.Second), client.WithWait(time.Minute)))
	}
	return ran
}

func take(c client.Client) int64 {
	return must(c.Acquire(context.Background(), &client.AcquireRequest{LockID: "orders", ClientID: fmt.Sprint(os.Getpid()), Wait: true, WaitTimeout: time.Minute})).Lock.Version
}

func database() *sql.DB { return must(sql.Open("sqlite", "db?_pragma=busy_timeout(10000)")) }

// query returns a value from the record's row, or "".
func query(path string) (value string) {
	db := database()
	defer db.Close()
	check(db.QueryRow("SELECT coalesce(json_extract(record, ?), '') FROM raftlock_arbiter WHERE name = 'billing'", path).Scan(&value))
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
