package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/base/quote"
)

func releaseCommand() *cobra.Command {
	r := &releasing{}
	cmd := &cobra.Command{
		Use:   "release NAME",
		Short: "Release a lock, by force if necessary",
		Long: `Releases a lock. Pass the holder's --client-id and --token, which raftlock get shows.

With --force, it releases the lock no matter who holds it. This does not stop the holder,
which only notices at its next renewal, up to a third of its TTL later. Until then it may
run at the same time as the next holder, and only fencing tokens protect your data.
Use --force only when you know that the holder is dead.

For a shared lock or a semaphore, --force releases all shares. Add --token to release one.
If the member cannot list all holders, --force selects them by the leader's clock. A wrong
clock can then miss an old share or release a new one, so check with raftlock get.`,
		Example: `  raftlock release nightly-report --client-id reporter-1 --token 1795695685863181
  raftlock release nightly-report --force --reason "its machine is gone"`,
		Args: flags.Exactly("NAME"),
		RunE: r.run,
	}
	f := cmd.Flags()
	f.StringVar(&r.clientID, "client-id", "", "`name` of the holder")
	f.Int64Var(&r.token, "token", 0, "fencing `token` of the grant")
	f.BoolVar(&r.force, "force", false, "release the lock no matter who holds it")
	f.StringVar(&r.reason, "reason", "", "with --force: `text` to record in the member's audit log")
	flags.FromEnvironment(cmd, "client-id")
	r.Register(cmd)
	r.RegisterLocal(cmd)
	r.RegisterTimeout(cmd)
	return cmd
}

type releasing struct {
	connect.Flags
	clientID string
	token    int64
	force    bool
	reason   string

	noListings bool // one was refused, or has timed out
}

func (r *releasing) run(cmd *cobra.Command, args []string) (err error) {
	own := r.clientID != "" && r.token != 0
	if !own && !r.force {
		return exit.Misuse("identify the holder with --client-id and --token (see `%s`), or pass --force to release the lock whoever holds it", quote.Command("get", "", args[0]))
	}
	if r.reason != "" && !r.force {
		return exit.Misuse("--reason needs --force")
	}
	locks, err := r.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close()) }()
	if r.force {
		return r.takeAway(cmd, locks, args[0])
	}
	return refusedRelease(args[0], r.clientID, r.release(cmd, locks, args[0], &client.HolderInfo{ClientID: r.clientID, Version: r.token}))
}

// release ends one grant, and says so.
func (r *releasing) release(cmd *cobra.Command, locks client.RaftLockClient, name string, h *client.HolderInfo) error {
	done, err := locks.Release(cmd.Context(), &client.ReleaseRequest{LockID: name, ClientID: h.ClientID, Version: h.Version, Force: r.force, Reason: r.reason})
	if err != nil {
		return err
	}
	next := ""
	if done.WaiterPromoted {
		next = "; the next waiter now holds it"
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "released %s, which %s held with token %d%s\n", view.Harmless(name), view.Harmless(h.ClientID), h.Version, next)
	return err
}

// takeAway ends the grants that the lock has now. Waiters that get the lock meanwhile
// keep it. If one answer does not have all holders, AcquiredAt tells the old ones from the new.
// That is a wall clock, which may go back. So it never ends more grants than there were.
func (r *releasing) takeAway(cmd *cobra.Command, locks client.RaftLockClient, name string) error {
	first, err := r.lookUp(cmd.Context(), locks, name)
	if err != nil {
		return refusedRelease(name, "", err)
	}
	holders := r.meant(first)
	switch {
	case first.OwnerID == "":
		return fmt.Errorf("nobody holds the lock %s", name)
	case len(holders) == 0 && r.listsAll(first):
		return fmt.Errorf("the lock %s is held by %s with token %d, which does not match --client-id or --token; correct or omit them", name, view.Harmless(first.OwnerID), first.Version)
	}
	info, left := first, int(first.HolderCount)
	for len(holders) > 0 {
		for _, h := range holders {
			err := r.release(cmd, locks, name, h)
			if err != nil && (len(holders) == 1 && r.listsAll(first) || !isGone(err)) { // one of several may leave by itself
				return refusedRelease(name, h.ClientID, err)
			}
		}
		if left -= len(holders); left <= 0 || r.listsAll(info) {
			return nil
		}
		if info, err = r.lookUp(cmd.Context(), locks, name); err != nil {
			return refusedRelease(name, "", err)
		}
		holders = slices.DeleteFunc(r.meant(info), func(h *client.HolderInfo) bool { return h.AcquiredAt.After(first.LastModifiedAt) })
		holders = holders[:min(len(holders), left)]
	}
	// The list is in the order of tokens. If it ends with a new holder, it has all old ones.
	if r.listsAll(info) || info.Holders[len(info.Holders)-1].AcquiredAt.After(first.LastModifiedAt) {
		return nil
	}
	return fmt.Errorf("the lock %s has %d holders, and only the first %d can be listed: if %s is among the others, pass its --token",
		name, info.HolderCount, len(info.Holders), r.clientID)
}

// listsAll reports whether an answer has all holders that may be meant. They may not fit into one.
func (r *releasing) listsAll(info *client.LockInfo) bool {
	return r.token != 0 || len(info.Holders) == 0 || int(info.HolderCount) <= len(info.Holders)
}

// lookUp lists only the oldest holder if listings are refused or time out. Any holder can cause
// that, and must not keep its lock by it. A single holder needs no listing.
func (r *releasing) lookUp(ctx context.Context, locks client.RaftLockClient, name string) (*client.LockInfo, error) {
	info, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name, Version: r.token})
	if err != nil || info.OwnerID == "" {
		return info, err
	}
	if r.token == 0 && info.HolderCount > 1 && !r.noListings {
		all, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name, IncludeWaiters: true})
		if r.noListings = mayBeBlocked(err); !r.noListings {
			return all, err
		}
	}
	info.Holders = []*client.HolderInfo{{ClientID: info.OwnerID, Version: info.Version, AcquiredAt: info.AcquiredAt}}
	return info, nil
}

// meant lists the holders that agree with --client-id and --token.
func (r *releasing) meant(info *client.LockInfo) []*client.HolderInfo {
	holders := slices.Clone(info.Holders)
	if len(holders) == 0 && info.OwnerID != "" {
		holders = append(holders, &client.HolderInfo{ClientID: info.OwnerID, Version: info.Version, AcquiredAt: info.AcquiredAt})
	}
	return slices.DeleteFunc(holders, func(h *client.HolderInfo) bool {
		return r.clientID != "" && r.clientID != h.ClientID || r.token != 0 && r.token != h.Version
	})
}

func isGone(err error) bool {
	return errors.Is(err, client.ErrNotLockOwner) || errors.Is(err, client.ErrVersionMismatch)
}

// refusedRelease explains the error of a release; nil stays nil.
func refusedRelease(name, holder string, err error) error {
	e, _ := errors.AsType[*client.ClientError](err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, client.ErrLockNotFound):
		return unknownLock(name)
	case errors.Is(err, client.ErrVersionMismatch):
		return fmt.Errorf("%s holds the lock %s with a different token, %s: nothing was released", holder, name, e.Details["version"])
	case errors.Is(err, client.ErrNotLockOwner) && e.Details["last_version"] != "":
		return fmt.Errorf("nobody holds the lock %s any more", name)
	case errors.Is(err, client.ErrNotLockOwner):
		return fmt.Errorf("%s does not hold the lock %s; `%s` shows who does", holder, name, quote.Command("get", "", name))
	}
	return connect.Explain(err)
}
