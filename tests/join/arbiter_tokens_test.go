package join

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

// outrun is a store in which another founder's claim of the same generation lands, while the first write gets no answer.
type outrun struct{ *smallStore }

func (o outrun) Swap(ctx context.Context, version string, data []byte) error {
	if version != "" {
		return o.smallStore.Swap(ctx, version, data)
	}
	r, err := mandate.OpenRecord(data, nil)
	if err != nil {
		return err
	}
	r.Nonce++
	data, err = r.Seal(nil)
	return errors.Join(err, o.smallStore.Swap(ctx, version, data), context.DeadlineExceeded)
}

func TestFounderDoesNotTakeAnotherClaimOfItsGenerationForItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
		store := outrun{&smallStore{Store: s.Arbiter().Store()}}
		clusterhooks.OfDeployment(s.Deployment).UseStore(func() arbiter.PrimaryStore { return store })
		select {
		case <-s.Start("").Ready():
			t.Error("it serves beside the other founder")
		case <-time.After(arbiterGrace):
			s.beganBy(mandate.Bootstrap)
		}
	})
}
