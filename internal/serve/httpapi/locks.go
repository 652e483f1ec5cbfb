package httpapi

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

const maxPage = 1000

type page struct {
	Locks []heldLock `json:"locks"`
	Next  string     `json:"next,omitempty"`
}

type heldLock struct {
	Lock      string            `json:"lock"`
	Holder    string            `json:"holder"`
	Caller    string            `json:"caller,omitempty"`
	Token     int64             `json:"token,string"`
	ExpiresIn int64             `json:"expires_in_ms"`
	Holders   int32             `json:"holders"`
	Waiters   int32             `json:"waiters"`
	Metadata  map[string]string `json:"metadata,omitempty"`
}

func (q *request) locks() *problem {
	lock, list, p := decodeQuery(q.r.URL.RawQuery)
	if p != nil {
		return q.reject(p)
	}
	if list == nil {
		q.call.Method, q.call.Lock = pb.RaftLock_GetLockInfo_FullMethodName, lock
	}
	var body []byte
	var sent func()
	if p := q.do(func(ctx context.Context, locks guard.Client) error {
		found, err := read(ctx, locks, lock, list)
		if err == nil {
			body = encode(q.pageOf(found))
			sent, err = q.Service.ReserveListing(ctx, len(body))
		}
		return err
	}); p != nil {
		return p
	}
	defer sent()
	return q.answer(body)
}

func read(ctx context.Context, locks guard.Client, lock string, list *client.GetLocksRequest) (*client.GetLocksResult, error) {
	if list != nil {
		return locks.GetLocks(ctx, list)
	}
	info, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: lock})
	if errors.Is(err, client.ErrLockNotFound) || err == nil && info.OwnerID == "" {
		return &client.GetLocksResult{}, nil
	}
	return &client.GetLocksResult{Locks: []*client.LockInfo{info}}, err
}

func (q *request) pageOf(found *client.GetLocksResult) page {
	p, now := page{Locks: []heldLock{}}, q.Service.Now()
	for _, l := range found.Locks {
		p.Locks = append(p.Locks, heldLock{
			Lock: l.LockID, Holder: l.OwnerID, Token: l.Version, ExpiresIn: max(0, l.ExpiresAt.Sub(now).Milliseconds()),
			Holders: max(l.HolderCount, 1), Waiters: l.WaiterCount, Caller: l.Metadata[input.CallerKey], Metadata: withoutNotes(l.Metadata),
		})
		if found.HasMore {
			p.Next = l.LockID
		}
	}
	return p
}

// decodeQuery returns either a lock or a listing.
func decodeQuery(raw string) (lock string, list *client.GetLocksRequest, _ *problem) {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return "", nil, invalid("the query cannot be read: %v", err)
	}
	for name, values := range query {
		if !slices.Contains([]string{"lock", "prefix", "after", "limit"}, name) {
			return "", nil, invalid("unknown parameter %.64q: the parameters are lock, prefix, after and limit", name)
		}
		if len(values) > 1 || !utf8.ValidString(values[0]) {
			return "", nil, invalid("the parameter %q must be given once, in UTF-8", name)
		}
	}
	limit, err := strconv.Atoi(cmp.Or(query.Get("limit"), "100"))
	switch {
	case err != nil || limit < 1 || limit > maxPage:
		return "", nil, invalid(`"limit" must be from 1 to %d`, maxPage)
	case query.Has("lock") && query.Get("prefix")+query.Get("after") != "":
		return "", nil, invalid(`"prefix" and "after" work only without "lock"`)
	case query.Has("lock") && query.Get("lock") == "":
		return "", nil, invalid(`the parameter "lock" is empty: give a name, or leave it out`)
	case query.Has("lock"):
		return query.Get("lock"), nil, nil
	case strings.ContainsAny(query.Get("prefix"), "*?"):
		return "", nil, invalid(`"prefix" must not contain * or ?`)
	}
	filter := &client.LockFilter{LockIDPattern: query.Get("prefix") + "*", OnlyHeld: true}
	return "", &client.GetLocksRequest{Filter: filter, StartAfter: query.Get("after"), Limit: int32(limit)}, nil
}
