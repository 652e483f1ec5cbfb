package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

const (
	// jobVariable makes this program a member, or the clients. It holds a job as JSON.
	jobVariable = "BURST_JOB"
	members     = 3
	deadline    = 500 * time.Millisecond
)

// job is what a child process is started with.
type job struct {
	Member int      // -1 for the clients
	Addrs  []string // those for peers, then those for clients
	Dir    string

	Clients, Rate int
	Length        time.Duration
	Connected     bool
}

func runJob(ctx context.Context, encoded string) error {
	var j job
	if err := json.Unmarshal([]byte(encoded), &j); err != nil {
		return err
	}
	if j.Member >= 0 {
		return j.serve(ctx)
	}
	if _, err := j.dial(ctx, 1, true); err != nil { // the cluster is ready then
		return err
	}
	fleet, err := j.dial(ctx, j.Clients, j.Connected)
	if err == nil {
		fmt.Println(j.burst(ctx, fleet))
	}
	return err
}

func (j job) serve(ctx context.Context) error {
	peers := map[string]string{}
	for i := range members {
		peers[strconv.Itoa(i)] = j.Addrs[i]
	}
	name := strconv.Itoa(j.Member)
	m, err := embed.Open(embed.Config{
		Name: name, DataDir: filepath.Join(j.Dir, name), InitialCluster: peers, ListenPeer: j.Addrs[j.Member], ListenClient: j.Addrs[members+j.Member],
	})
	if err != nil {
		return err
	}
	<-ctx.Done()
	return m.Close()
}

// dial makes n clients. They end with the process.
func (j job) dial(ctx context.Context, n int, connect bool) (fleet []client.Client, err error) {
	for range n {
		c, err := client.Dial(client.Config{Endpoints: j.Addrs[members:]})
		if err != nil {
			return nil, err
		}
		for connect && !request(ctx, c, "first") && ctx.Err() == nil {
			time.Sleep(deadline)
		}
		fleet = append(fleet, c)
	}
	return fleet, ctx.Err()
}

// burst returns how many requests a second finish in its second half.
func (j job) burst(ctx context.Context, fleet []client.Client) float64 {
	var finished atomic.Int64
	begun := time.Now()
	for sent := 0; time.Since(begun) < j.Length; time.Sleep(time.Millisecond) {
		for due := int(time.Since(begun).Seconds() * float64(j.Rate)); sent < due; sent++ {
			name := strconv.Itoa(sent)
			go func() {
				if request(ctx, fleet[rand.N(len(fleet))], name) && time.Since(begun) > j.Length/2 && time.Since(begun) < j.Length {
					finished.Add(1)
				}
			}()
		}
	}
	return float64(finished.Load()) / (j.Length.Seconds() / 2)
}

// request reports whether its work ran before the deadline.
func request(ctx context.Context, c client.Client, name string) (worked bool) {
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	_ = client.Do(ctx, c, name, func(ctx context.Context, _ int64) error { // worked says all that counts
		worked = ctx.Err() == nil
		return nil
	})
	return worked
}
