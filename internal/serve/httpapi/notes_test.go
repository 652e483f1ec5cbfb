package httpapi

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestKeyKeepsTheKindOfItsGrant(t *testing.T) {
	kinds := []string{`"shared": false`, `"shared": true`, `"limit": 3`, `"permits": 2, "limit": 3`}
	inCluster(t, func(a *api) {
		time.Sleep(5 * time.Second) // the leader meets all members
		for _, entries := range []int{0, 31, 32} {
			metadata := map[string]string{"raftlock_caller": "forged"}
			for i := range entries {
				metadata[fmt.Sprint(i)] = ""
			}
			if entries == 32 {
				metadata = withoutNotes(metadata)
			}
			for i, first := range kinds {
				body := func(kind string) string {
					return fmt.Sprintf(`{"lock": "%d-%d", "metadata": %s, %s}`, entries, i, encode(metadata), kind)
				}
				grant := a.want(200, 0, "acquire", body(first), "Idempotency-Key", key)
				for j, other := range kinds {
					if other != first {
						a.want(422, j%3, "acquire", body(other), "Idempotency-Key", key)
					}
				}
				a.equal("lease", a.want(200, 1, "acquire", body(first), "Idempotency-Key", key)["lease"], grant["lease"])
			}
		}
	})
}

func TestKeyOfASharedWaitGivesNoExclusiveGrant(t *testing.T) {
	inCluster(t, func(a *api) {
		time.Sleep(5 * time.Second) // the leader meets all members
		a.want(200, 0, "acquire", `{"lock": "a", "ttl": "5s"}`)
		shared := a.start(a.Context(), 0, "acquire", `{"lock": "a", "wait": "1m", "shared": true}`, "Idempotency-Key", key)
		time.Sleep(time.Second)
		a.want(422, 1, "acquire", wait, "Idempotency-Key", key)
		shared(200)
	})
}

func TestKeyFindsTheGrantOfAnOlderInstance(t *testing.T) {
	inCluster(t, func(a *api) {
		time.Sleep(5 * time.Second) // the leader meets all members
		old, err := a.cluster.Client().Acquire(a.Context(), &client.AcquireRequest{
			LockID: "a", ClientID: "ada::http-42f27b9abb759414", RequestID: key, Attempt: 2, Weight: 1, Limit: client.Unlimited,
		})
		if err != nil {
			a.Fatal(err)
		}
		a.want(422, 0, "acquire", try, "Idempotency-Key", key)
		a.equal("token", a.want(200, 0, "acquire", `{"lock": "a", "shared": true}`, "Idempotency-Key", key)["token"], old.Lock.Version)
	})
}

// Other versions read these entries.
func TestNotesKeepTheirFormat(t *testing.T) {
	got := fmt.Sprint(withNotes(nil, describeCaller("worker", "10.0.0.7:4000"), permitsOf(2, 5)))
	if got != "map[raftlock_caller:worker at 10.0.0.7 raftlock_permits:2/5]" {
		t.Errorf("the notes are %s", got)
	}
}
