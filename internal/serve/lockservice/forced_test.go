package lockservice_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/serve/guard"
)

// With permissions, a holder in a member's process is shown with "::" before its name.
func TestHolderWithTheLongestNameCanBeForced(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "oncall", Lock: []string{"*"}, Force: []string{"*"}}, nil
		}, nil)
		p.serve(true)
		ctx, oncall := t.Context(), p.dial(client.StreamOn)
		if _, err := p.cfg.Client.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: strings.Repeat("x", input.MaxID)}); err != nil {
			t.Fatal(err)
		}
		info, err := oncall.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"})
		if err != nil {
			t.Fatal(err)
		}
		force := client.ReleaseRequest{LockID: "a", ClientID: info.OwnerID + "x", Version: info.Version, Force: true}
		if _, err := oncall.Release(ctx, &force); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("a name that is too long: %v", err)
		}
		force.ClientID = info.OwnerID
		if _, err := oncall.Release(ctx, &force); err != nil {
			t.Error(err)
		}
	})
}
