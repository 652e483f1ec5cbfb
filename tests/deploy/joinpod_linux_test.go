package deploy

// This file adds Join to the program of a pod. make upgrade also compiles it with each older version
// that has Join, so it must use only that program's file, and nothing new.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/schedule"
)

const (
	joinHost  = "peers.test" // it lists all pods
	runsFile  = "runs"       // a line for each run of the job: its due time, its token and its process
	lockQuota = 2
)

func init() {
	if os.Getenv("POD_SECRET") != "" {
		configure, serve = configureJoin, workWithJob
	}
}

func configureJoin(cfg *embed.Config) {
	cfg.InitialCluster, cfg.Insecure = nil, false
	cfg.ListenClient, cfg.AdvertiseClient = "", "" // the peer port serves clients
	cfg.Join = []string{net.JoinHostPort(joinHost+".", os.Getenv("PEER_PORT"))}
	cfg.Secret, cfg.Authorize = os.Getenv("POD_SECRET"), authorize
	cfg.AutoInit, cfg.InitPause = true, time.Millisecond
	cfg.VoterGrace, cfg.LeaveTimeout = patience, patience // only the test moves a vote, also on a busy machine
}

// authorize gives each caller the locks under its name. All may take those under "common/", but not look at them.
func authorize(_ context.Context, call access.Call) (access.Rights, error) {
	name := call.Name()
	if name == "admin" {
		return access.Rights{Identity: name, Look: []string{"*"}, Administer: true}, nil
	}
	return access.Rights{
		Identity: name, Lock: []string{name + "/*", "common/*"}, Look: []string{name + "/*"}, Limits: access.Limits{Locks: lockQuota},
	}, nil
}

// workWithJob is work, beside a job that must run for every second.
func workWithJob(ctx context.Context, locks client.RaftLockClient, name string) error {
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer stop()
		ended <- schedule.Run(ctx, locks, "report", "@every 1s", noteRun, schedule.WithCatchUp(schedule.All), schedule.WithLock(client.WithTTL(patience)))
	}()
	err := work(ctx, locks, name)
	stop()
	if failure := <-ended; !errors.Is(failure, context.Canceled) {
		return errors.Join(err, failure)
	}
	return err
}

func noteRun(_ context.Context, due time.Time, token int64) error {
	file, err := os.OpenFile(runsFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, due.Unix(), token, os.Getpid())
	return errors.Join(err, file.Close())
}
