package connect

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
)

// statusLimit bounds a question that only adds to an answer. The list of members can take a second.
const statusLimit = 2 * time.Second

// instanceStatus returns nil unless an instance with automatic membership answers.
func instanceStatus(ctx context.Context, locks client.AdminClient, withMembers bool) *client.ClusterStatus {
	ctx, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()
	status, err := locks.GetStatus(ctx, &client.GetStatusRequest{IncludeMembers: withMembers})
	if err != nil || status.Health == nil || status.Health.Conditions == nil {
		return nil
	}
	return status
}

// ExplainOutage is Explain, but lets an instance without a cluster say why, and when it takes over.
func ExplainOutage(ctx context.Context, locks client.AdminClient, err error) error {
	explained := Explain(err)
	if e, ok := errors.AsType[*exit.Error](explained); !ok || e.Code != exit.NoCluster || errors.Is(err, client.ErrClusterReplaced) {
		return explained
	}
	if status := instanceStatus(ctx, locks, false); status != nil && status.Health.Status != client.HealthStatusServing {
		return exit.New(exit.NoCluster, errors.New("the cluster is not serving: "+view.Harmless(status.Health.Message)))
	}
	return explained
}

// MarkGone notes the holders of a lock whose instances the cluster no longer hears. It notes none if that is not
// known: fixed members do not list all instances, and nobody does without a leader.
func MarkGone(ctx context.Context, locks client.AdminClient, lock *view.Lock) {
	if lock.Instance == "" && !slices.ContainsFunc(lock.Shares, func(s view.Share) bool { return s.Instance != "" }) {
		return
	}
	status := instanceStatus(ctx, locks, true)
	if status == nil || !slices.ContainsFunc(status.Members, func(m *client.MemberStatus) bool { return m.Role == "Leader" }) {
		return
	}
	isGone := func(instance string) bool {
		return instance != "" && !slices.ContainsFunc(status.Members, func(m *client.MemberStatus) bool { return m.Name == instance && m.Answers })
	}
	lock.InstanceGone = isGone(lock.Instance)
	for i, s := range lock.Shares {
		lock.Shares[i].InstanceGone = isGone(s.Instance)
	}
}
