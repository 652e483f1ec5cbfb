package httpapi

import (
	"context"
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	timing "github.com/raftlock/raftlock/internal/call/lease"
	"github.com/raftlock/raftlock/internal/serve/guard"
)

// clientPrefix begins the ClientID of each grant of this API.
const clientPrefix = "http-"

// lease names a grant. Anybody can make one up: the lock table compares the caller's identity.
type lease struct {
	Lock, Client string
	Token        int64
	TTL          time.Duration

	// For another caller, or at another Handler.Instance, the grant would only seem to be lost.
	Identity, Instance string
}

// String is a format that members of different versions exchange. It has a checksum, because
// the release of a damaged lease would seem to succeed.
func (l lease) String() string {
	text := fmt.Appendf(nil, "1\n%s\n%s\n%d\n%d\n%s\n%s\n", l.Lock, l.Client, l.Token, l.TTL, l.Identity, l.Instance)
	return base64.RawURLEncoding.EncodeToString(strconv.AppendUint(text, uint64(crc32.ChecksumIEEE(text)), 16))
}

func decodeLease(body []byte) (l lease, _ *problem) {
	var given string
	if p := decode(body, map[string]any{"lease": &given}); p != nil {
		return l, p
	}
	if given == "" {
		return l, invalid(`the field "lease" is missing or empty: give the one from the answer of /v1/acquire`)
	}
	text, _ := base64.RawURLEncoding.DecodeString(given) // the comparison below finds every fault
	if parts := strings.SplitN(string(text), "\n", 8); len(parts) == 8 {
		token, _ := strconv.ParseInt(parts[3], 10, 64)
		ttl, _ := strconv.ParseInt(parts[4], 10, 64)
		l = lease{Lock: parts[1], Client: parts[2], Token: token, TTL: time.Duration(ttl), Identity: parts[5], Instance: parts[6]}
	}
	if l.String() != given || !strings.HasPrefix(l.Client, clientPrefix) {
		return l, invalid(`"lease" must be the unchanged text from the answer of /v1/acquire`)
	}
	return l, nil
}

type validity struct {
	ValidFor int64 `json:"valid_for_ms"`
}

// validityOf takes the margin of the whole span: the caller's clock also drifts during a wait.
func (q *request) validityOf(lock *client.Lock) validity {
	span := max(0, lock.ExpiresAt.Sub(q.arrived))
	return validity{(span - timing.Margin(span)).Milliseconds()}
}

func (q *request) renew() *problem {
	var result *client.RenewResult
	if p := q.withLease(func(ctx context.Context, locks guard.Client, l lease) (err error) {
		result, err = locks.Renew(ctx, &client.RenewRequest{LockID: l.Lock, ClientID: l.Client, Version: l.Token, NewTTL: l.TTL})
		return err
	}); p != nil {
		return p
	}
	return q.answer(encode(q.validityOf(result.Lock)))
}

func (q *request) release() *problem {
	if p := q.withLease(func(ctx context.Context, locks guard.Client, l lease) error {
		_, err := locks.Release(ctx, &client.ReleaseRequest{LockID: l.Lock, ClientID: l.Client, Version: l.Token})
		return err
	}); p != nil && p.Status != http.StatusGone {
		return p
	}
	return q.answer([]byte("{}\n"))
}

// withLease makes a call about the lease in the body.
func (q *request) withLease(run func(context.Context, guard.Client, lease) error) *problem {
	body, p := q.body()
	if p != nil {
		return q.reject(p)
	}
	l, p := decodeLease(body)
	if p != nil {
		return q.reject(p)
	}
	if l.Instance != q.Instance {
		return q.reject(invalid("this instance cannot act for the lease: ask the one that has granted it").with(http.StatusMisdirectedRequest))
	}
	q.call.Lock, q.call.ClientID, q.call.Token = l.Lock, l.Client, l.Token
	return q.do(func(ctx context.Context, locks guard.Client) error {
		if l.Identity != guard.IdentityOf(ctx) {
			return fmt.Errorf("%w: the lease belongs to another caller", client.ErrPermissionDenied)
		}
		return run(ctx, locks, l)
	})
}
