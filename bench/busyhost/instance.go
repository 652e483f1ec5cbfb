package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime/trace"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/pace"
)

// jobVariable makes this program an instance. It holds a job as JSON.
const jobVariable = "BUSYHOST_JOB"

// job is what an instance is started with.
type job struct {
	Shape   shape
	Options options
	Role    role
	Join    []string

	Name, Dir, Secret, Peer, HTTP, Redis string
}

// stats are what an instance has seen so far.
type stats struct {
	Leads          bool
	Term           uint64
	Voters, Held   int
	Lost10, Lost30 int // by TTL
	LostLeads      int
	Failed         int
	Took           []float64 // seconds, for each call that was served
	Grants         []grant
}

// instance is one process of the service.
type instance struct {
	locks client.Client // nil with Redis
	job
	member *embed.Member // nil unless it embeds one
	do     doFunc

	mu    sync.Mutex
	stats stats
}

func runInstance(ctx context.Context, encoded string) error {
	in := new(instance)
	if err := json.Unmarshal([]byte(encoded), &in.job); err != nil {
		return err
	}
	go func() { // end with the parent
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	slog.SetDefault(slog.New(slog.NewTextHandler(os.Stderr, nil)).With("at", in.Name))
	if err := in.connect(ctx); err != nil {
		return err
	}
	context.AfterFunc(ctx, in.close)
	ctx = context.WithoutCancel(ctx)
	if in.Role != member {
		go in.hold(ctx, 10*time.Second, &in.stats.Lost10)
		go in.hold(ctx, 30*time.Second, &in.stats.Lost30)
	}
	if in.Role != member && in.locks != nil {
		go in.lead(ctx)
	}
	var compute http.Handler = http.HandlerFunc(in.compute)
	if in.Shape.Handler {
		compute = pace.Handler(compute)
	}
	mux := http.NewServeMux()
	mux.Handle("/compute", compute)
	mux.HandleFunc("/begin", in.begin)
	mux.HandleFunc("/lock", in.lock)
	mux.HandleFunc("/stats", in.report)
	if in.member != nil {
		mux.Handle("/health", in.member.HealthHandler())
	}
	return http.ListenAndServe(in.HTTP, mux)
}

func (in *instance) connect(ctx context.Context) error {
	switch in.Role {
	case viaRedis:
		in.do = overRedis(in.Redis)
	case remote:
		keys, err := secret.Parse(in.Secret)
		if err != nil {
			return err
		}
		locks, err := client.Dial(client.Config{Endpoints: in.Join, TLS: keys.TLS(), Logger: slog.Default()})
		if err != nil {
			return err
		}
		in.do, in.locks = overRaftlock(locks), locks
	default:
		m, err := embed.Start(ctx, embed.Config{
			Name: in.Name, DataDir: filepath.Join(in.Dir, in.Name), ListenPeer: in.Peer, Join: in.Join, Secret: in.Secret,
			AutoInit: true, InitPause: time.Millisecond, Logger: slog.Default(),
		})
		if err != nil {
			return err
		}
		in.member, in.do, in.locks = m, overRaftlock(m.Client()), m.Client()
	}
	return nil
}

// close ends the process as a service does at a signal.
func (in *instance) close() {
	if in.member != nil {
		_ = in.member.Close() // the parent measures only the others
	}
	os.Exit(0)
}

func (in *instance) count(counter *int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	*counter++
}

// hold keeps a lock until it is lost.
func (in *instance) hold(ctx context.Context, ttl time.Duration, lost *int) {
	for held := false; !held && sleep(ctx, 100*time.Millisecond); {
		err := in.do(ctx, fmt.Sprint(in.Name, "/", ttl), ttl, func(ctx context.Context) {
			held = true
			in.count(&in.stats.Held)
			<-ctx.Done()
			in.count(lost)
		})
		slog.Info("a long lock has ended", "ttl", ttl, "error", err)
	}
}

// lead is a leader without options, until it has lost its lock. Each instance has an election of its own.
func (in *instance) lead(ctx context.Context) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	err := client.Lead(ctx, in.locks, in.Name+"/leader", func(ctx context.Context, _ int64) error {
		defer stop()
		<-ctx.Done()
		in.count(&in.stats.LostLeads)
		return nil
	})
	slog.Info("a leader has ended", "error", err)
}

func (in *instance) lock(http.ResponseWriter, *http.Request) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	begun := time.Now()
	granted := func(context.Context) {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.stats.Grants = append(in.stats.Grants, grant{begun, time.Now()})
	}
	if err := in.do(ctx, rand.Text(), 30*time.Second, granted); err != nil {
		slog.Info("a call has failed", "error", err)
		in.count(&in.stats.Failed)
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stats.Took = append(in.stats.Took, time.Since(begun).Seconds())
}

func (in *instance) compute(_ http.ResponseWriter, r *http.Request) {
	if time.Sleep(in.Shape.Query); in.Shape.Wait && pace.Wait(r.Context()) != nil {
		return
	}
	for i := range in.Shape.Phases {
		if i > 0 {
			time.Sleep(2 * time.Millisecond)
		}
		in.occupy(in.Shape.Work / time.Duration(in.Shape.Phases))
	}
}

// occupy keeps a processor for d, not counting the time in the run queue.
func (in *instance) occupy(d time.Duration) {
	for ; d > 0; d -= time.Millisecond {
		for end := time.Now().Add(min(d, time.Millisecond)); time.Now().Before(end); {
			if !in.Options.Burn {
				sleepOnProcessor(time.Until(end))
			}
		}
	}
}

// begin starts the workers and the trace.
func (in *instance) begin(w http.ResponseWriter, _ *http.Request) {
	end := time.Now().Add(in.Options.Length)
	for range in.Shape.Workers {
		go func() {
			for time.Now().Before(end) {
				in.occupy(time.Millisecond)
			}
		}()
	}
	if in.Options.Traces == "" {
		return
	}
	file, err := os.Create(filepath.Join(in.Options.Traces, in.Shape.Name+"-"+in.Name+".trace"))
	if err == nil {
		err = trace.Start(file)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func (in *instance) report(w http.ResponseWriter, r *http.Request) {
	trace.Stop()
	in.mu.Lock()
	s := in.stats
	in.mu.Unlock()
	if in.member != nil {
		raft := in.member.Metrics(r.Context()).Raft
		s.Leads, s.Term, s.Voters = raft.IsLeader, raft.Term, raft.Voters
	}
	_ = json.NewEncoder(w).Encode(s) // the parent reports a broken answer
}
