package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
)

const (
	// linger is how long a stopping instance still answers, so that the others learn of the new owners first.
	linger = time.Second
	// drainLimit is how long handlers get to finish before a partition is given up.
	drainLimit = 5 * time.Second
)

type service struct {
	locks      client.RaftLockClient
	name       string
	self       []group.Option
	election   *group.Election
	partitions []string
	owners     *group.Owners
	leases     leases
	router     router

	// load reads a partition's state. A real service shows the token to its store first.
	load func(ctx context.Context, partition string, token int64) error
}

func newService(locks client.RaftLockClient, name, address string, transport *http.Transport) *service {
	s := &service{locks: locks, name: name, router: newRouter(transport)}
	s.self = []group.Option{group.WithID(name), group.WithMetadata(map[string]string{"address": address})}
	s.election = group.NewElection(locks, "shop", s.self...)
	s.load = func(context.Context, string, int64) error { return nil }
	for i := range 60 {
		s.partitions = append(s.partitions, strconv.Itoa(i))
	}
	return s
}

// serve runs until ctx ends. It hands its partitions over first, and forwards requests meanwhile.
func (s *service) serve(ctx context.Context, listener net.Listener) (err error) {
	serving, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	s.owners, err = group.WatchOwners(serving, s.locks, "shop")
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx) // the first part to end takes the others with it
	defer stop(nil)
	server := &http.Server{Handler: s.routes(), ReadHeaderTimeout: 10 * time.Second}
	var parts sync.WaitGroup
	defer parts.Wait()
	defer server.Close() // it cuts the forwarded streams that are left
	parts.Go(func() { stop(server.Serve(listener)) })
	parts.Go(func() { stop(s.election.Run(ctx, nil)) })
	stop(s.spread(ctx))

	time.Sleep(linger)
	s.router.transport.CloseIdleConnections()
	drain, cancel := context.WithTimeout(serving, drainLimit)
	defer cancel()
	_ = server.Shutdown(drain) // streams may outlast it
	return context.Cause(ctx)
}

func (s *service) spread(ctx context.Context) error {
	return group.Spread(ctx, s.locks, "shop", s.partitions, func(ctx context.Context, partition string, token int64) error {
		if err := s.load(ctx, partition, token); err != nil {
			return err
		}
		s.leases.offer(ctx, partition, token) // until ctx has ended, and the handlers have returned
		return nil                            // or the error of a last checkpoint
	}, append(s.self, group.WithSticky(20*time.Second))...)
}

func (s *service) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /leader", s.serveLeader)
	mux.Handle("GET /partitions/{partition}", s.atOwner(s.describe))
	mux.Handle("POST /partitions/{partition}", s.atOwner(s.upload))
	mux.Handle("GET /partitions/{partition}/events", s.atOwner(s.stream))
	return mux
}

func (s *service) serveLeader(w http.ResponseWriter, r *http.Request) {
	s.router.route(w, r, s.election.Leader, func() bool {
		leads := s.election.IsLeader()
		if leads {
			accept(w, r)
			fmt.Fprintln(w, s.name, "leads")
		}
		return leads
	})
}

// atOwner runs a handler at the instance that owns the request's partition.
func (s *service) atOwner(handle leaseHandler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		partition := r.PathValue("partition")
		if !slices.Contains(s.partitions, partition) {
			http.NotFound(w, r)
			return
		}
		find := func(ctx context.Context) (group.Holder, error) {
			if owner, _ := s.owners.Owner(partition); owner.ID != "" {
				return owner, nil // a stale one is worth a try, because the receiver checks
			}
			return s.owners.Next(ctx, partition, 0)
		}
		s.router.route(w, r, find, func() bool { return s.leases.serve(w, r, partition, handle) })
	}
}

func (s *service) describe(w http.ResponseWriter, _ *http.Request, l *lease) {
	fmt.Fprintln(w, s.name, "owns partition", l.partition, "with token", l.token)
}

func (s *service) upload(w http.ResponseWriter, r *http.Request, l *lease) {
	size, err := io.Copy(io.Discard, r.Body) // a real service sends l.token with each write
	if err != nil {
		http.Error(w, "the body is incomplete", http.StatusBadRequest)
		return
	}
	fmt.Fprintln(w, s.name, "got", size, "bytes with token", l.token)
}

// stream sends server-sent events until the partition moves. The client then connects again.
func (s *service) stream(w http.ResponseWriter, r *http.Request, l *lease) {
	w.Header().Set("Content-Type", "text/event-stream")
	for tick := time.Tick(time.Second); ; {
		fmt.Fprintf(w, "data: %s\n\n", s.name)
		_ = http.NewResponseController(w).Flush() // a lost client ends the request's context
		select {
		case <-tick:
		case <-l.work.Done():
			return
		case <-r.Context().Done():
			return
		}
	}
}
