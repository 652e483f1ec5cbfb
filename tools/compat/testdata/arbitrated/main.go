// Command arbitrated writes and verifies what an instance stores with an arbiter and no data directory.
// It runs in the fixture's directory, and is built in the module tests/stores, which has SQLite.
//
//	arbitrated write    finishes work, takes a lock, and exits uncleanly
//	arbitrated rows     starts on a new machine
//	arbitrated own      does so with the row's secret as the user's own
//	arbitrated files    starts beside the default directory and the mirror that write has left
//
// All but write take the path of the raftlock command as their second argument.
package main

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strconv"
	"time"

	_ "modernc.org/sqlite"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// period is the longest that a cluster accepts. The fixture is of use until it has passed.
const works, period = 20, 10 * 365 * 24 * time.Hour

func main() {
	time.AfterFunc(3*time.Minute, func() { log.Fatal("timed out") })
	home, store := must(os.MkdirTemp("", "home")), arbiter.OpenSQL("sqlite", "db", "billing")
	defer os.RemoveAll(home)
	check(os.Setenv("XDG_CACHE_HOME", home))
	location := reflect.ValueOf(store).Elem().FieldByName("location").String() // the builds share no method for it
	name := sha256.Sum256(fmt.Appendf(nil, `%q %q "" ""`, must(os.Hostname()), location))
	prefix := fmt.Sprintf("v2-%x-", name[:8])
	places := map[string]string{"directory": home + "/raftlock/" + prefix, "mirror": fmt.Sprintf("/dev/shm/raftlock-%d/%s", os.Getuid(), prefix)}
	if os.Args[1] == "write" {
		write(store, places)
		return
	}
	if os.Args[1] == "files" {
		for fixture, place := range places {
			check(os.MkdirAll(filepath.Dir(place), 0o700))
			check(os.CopyFS(place+"1", os.DirFS(fixture)))
			defer os.RemoveAll(place + "1")
		}
	}
	verify(store)
}

func write(store arbiter.Store, places map[string]string) {
	c := start(store, "").Client()
	finishWork(c)
	for query("$.record.work.apart") == "" { // until the work is in its own row alone
		time.Sleep(100 * time.Millisecond)
	}
	check(os.WriteFile("token", fmt.Append(nil, take(c)), 0o600))
	for fixture, place := range places {
		dir := must(filepath.Glob(place + "*"))[0]
		check(os.CopyFS(fixture, os.DirFS(dir)))
		check(os.RemoveAll(dir))
	}
}

func verify(store arbiter.Store) {
	secret, cluster := query("$.secret"), query("$.record.cluster")
	m := start(store, map[string]string{"own": secret}[os.Args[1]])
	defer m.Close()
	repeated, token := finishWork(m.Client()), take(m.Client())
	list := exec.Command(os.Args[2], "ls", "--endpoints", m.ClientAddr(), "--timeout", "5s")
	list.Env = append(os.Environ(), "RAFTLOCK_SECRET="+secret)
	fmt.Printf("repeated work: %d, higher token: %v, same cluster: %v, secret is stored: %v, old secret works: %v", repeated,
		token > must(strconv.ParseInt(string(must(os.ReadFile("token"))), 10, 64)),
		cluster != "" && cluster == query("$.record.cluster"), query("$.secret") != "", list.Run() == nil)
}

func start(store arbiter.Store, secret string) *embed.Member {
	m := must(embed.Open(embed.Config{
		Arbiter: store, Secret: secret, ArbiterGrace: 10 * time.Second, ListenPeer: "127.0.0.1:0", Limits: raftlock.Limits{DefaultTTL: 3 * time.Second, MaxTTL: period},
	}))
	<-m.Ready()
	return m
}

// finishWork returns how many pieces have run.
func finishWork(c client.Client) (ran int) {
	for n := range works {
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

// query returns a value from the record's row, or "".
func query(path string) (value string) {
	db := must(sql.Open("sqlite", "db?_pragma=busy_timeout(10000)"))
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
