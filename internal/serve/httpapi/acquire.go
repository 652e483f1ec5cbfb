package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

// grant has its tokens as strings, because JavaScript rounds large numbers.
type grant struct {
	Lease string `json:"lease"`
	Token int64  `json:"token,string"`
	Floor int64  `json:"floor,string"`
	TTL   int64  `json:"ttl_ms"`
	validity
}

func (q *request) acquire() *problem {
	ask, p := q.acquireRequest()
	if p != nil {
		return q.reject(p)
	}
	q.wait = ask.WaitTimeout
	place, p := q.admit()
	if p != nil {
		return p
	}
	ask.WaitTimeout = q.wait
	defer func() { place.leave(q, p) }()
	p = q.acquireAdmitted(ask)
	return p
}

func (q *request) acquireAdmitted(ask *client.AcquireRequest) *problem {
	if ask.Attempt == 1 {
		ask.RequestID = rand.Text()
	}
	// Listings show the ClientID, so it must not give the key away.
	sum := sha256.Sum256([]byte(ask.RequestID + q.call.Name()))
	ask.ClientID, ask.TTL = clientPrefix+hex.EncodeToString(sum[:8]), cmp.Or(ask.TTL, q.defaultTTL())
	// Nobody can come back for a request without a key. So it is withdrawn unless it is answered with a grant.
	unkeyed := &withdrawal.Request{Lock: ask.LockID, ID: ask.RequestID}
	defer unkeyed.Abandon()
	if ask.Attempt == 1 {
		q.ctx = callctx.Options{Request: unkeyed}.In(q.ctx)
	} else {
		q.ctx = callctx.Options{MayBeFirst: true}.In(q.ctx)
	}
	q.call.Lock, q.call.Waits = ask.LockID, ask.Wait
	held := lease{Lock: ask.LockID, Client: ask.ClientID, TTL: ask.TTL, Instance: q.Instance}
	var result *client.AcquireResult
	asked := permitsOf(ask.Weight, ask.Limit)
	granted := asked
	if p := q.do(func(ctx context.Context, locks guard.Client) (err error) {
		held.Identity = guard.IdentityOf(ctx)
		ask.Metadata = withNotes(ask.Metadata, describeCaller(cmp.Or(held.Identity, q.call.Name()), q.call.From), asked)
		if result, err = locks.Acquire(ctx, 0, ask); err == nil && ask.Attempt > 1 {
			granted, err = grantedPermits(ctx, locks, result.Lock)
		}
		return err
	}); p != nil {
		return p
	}
	if granted != asked {
		return invalid(`this Idempotency-Key has a grant with other values of "shared", "permits" or "limit": use a new key`).with(http.StatusUnprocessableEntity)
	}
	if ask.Attempt == 1 && (q.ctx.Err() != nil || !unkeyed.Reserve()) {
		return problemOf(&pb.ErrorDetail{Code: pb.ErrorCode_UNAVAILABLE, Message: "the request has ended before its answer, and is withdrawn"})
	}
	unkeyed.Deliver()
	held.Token = result.Lock.Version
	return q.answer(encode(grant{held.String(), held.Token, result.Lock.Floor, held.TTL.Milliseconds(), q.validityOf(result.Lock)}))
}

// defaultTTL is that of client.Do for a client that asks for it. That is a header, because an older member would
// reject an unknown field.
func (q *request) defaultTTL() time.Duration {
	if q.r.Header.Get("Raftlock-Fit-TTL") == "1" {
		return callctx.FitDefaultTTL(callctx.UsualTTL, q.Service.DefaultTTL())
	}
	return q.Service.DefaultTTL()
}

var randomUUID = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-[47][0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)

// acquireRequest reads the body and the key. Attempt is 1 only without a key: with one, another
// member may have got an earlier attempt.
func (q *request) acquireRequest() (*client.AcquireRequest, *problem) {
	body, p := q.body()
	if p != nil {
		return nil, p
	}
	ask, p := decodeAcquire(body)
	if p != nil {
		return nil, p
	}
	if keys := q.r.Header["Idempotency-Key"]; keys == nil {
		ask.Attempt = 1
	} else if ask.RequestID, ask.Attempt = strings.ToLower(strings.Trim(keys[0], `"`)), 2; len(keys) > 1 || !randomUUID.MatchString(ask.RequestID) {
		return nil, invalid("Idempotency-Key must be one random UUID (version 4 or 7), because workers with the same key share one grant")
	}
	return ask, nil
}

func decodeAcquire(body []byte) (*client.AcquireRequest, *problem) {
	ask, shared := &client.AcquireRequest{Weight: 1, Limit: 1}, false
	if p := decode(body, map[string]any{
		"lock": &ask.LockID, "ttl": (*duration)(&ask.TTL), "wait": (*duration)(&ask.WaitTimeout), "priority": &ask.Priority,
		"metadata": &ask.Metadata, "shared": &shared, "permits": &ask.Weight, "limit": &ask.Limit,
	}); p != nil {
		return nil, p
	}
	switch fault := input.ID("lock", ask.LockID); {
	case ask.LockID == "":
		return nil, invalid(`the field "lock" is missing or empty: give the name of the lock`)
	case len(ask.LockID) > input.MaxID:
		return nil, invalid(`the field "lock" has more than %d bytes`, input.MaxID)
	case fault != nil:
		return nil, invalid("%s", fault.Why)
	case ask.Weight < 1 || ask.Weight > ask.Limit:
		return nil, invalid(`"permits" must be from 1 to "limit", which is the number of all permits`)
	case shared && ask.Limit != 1:
		return nil, invalid(`give either "shared" or "limit"`)
	case shared:
		ask.Limit = client.Unlimited
	}
	ask.Wait = ask.WaitTimeout > 0
	return ask, nil
}
