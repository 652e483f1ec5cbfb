package guard

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/pb"
)

// maxAuditing is how many calls may write their first line at a time. If the audit log hangs,
// only these stay after their callers have left.
const maxAuditing = 16

// Audit writes to the audit log that an admitted call is about to change something. It
// returns the function that writes the result. There are two lines, so that a crash
// between them leaves a trace. After an error, the call must not be made.
func Audit(ctx context.Context, event string, facts ...any) (done func(error), _ error) {
	c, err := callerOf(ctx)
	if err != nil {
		return func(error) {}, nil
	}
	if !c.gate.beginAuditing(ctx) {
		return nil, refusal(pb.ErrorCode_UNAVAILABLE, errors.New("the call has ended while it waited for the audit log"))
	}
	defer func() { <-c.gate.auditing }()
	for i, fact := range facts {
		if text, ok := fact.(string); ok {
			facts[i] = short(text)
		}
	}
	log := c.gate.audit.With(c.who()...).With(facts...)
	log.Info(event, "result", "asked")
	return func(err error) {
		switch {
		case err == nil:
			log.Info(event, "result", "done")
		case errors.Is(err, client.ErrOutcomeUnknown):
			log.Warn(event, "result", "unknown", "error", short(err.Error()))
		default:
			log.Warn(event, "result", "failed", "error", short(err.Error()))
		}
	}, nil
}

// beginAuditing waits for a place among the calls that write. It takes a free one even if ctx has ended.
func (g *Gate) beginAuditing(ctx context.Context) bool {
	if chans.Signal(g.auditing) {
		return true
	}
	select {
	case g.auditing <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// refused writes a refusal to the audit log, unless this caller has just caused many, or
// the log does not keep up.
func (c *caller) refused(why error) {
	if skipped, ok := c.gate.accounts.refusal(c.name()); ok {
		defer c.gate.accounts.written()
		c.gate.audit.Warn("refused", append(c.who(), "why", short(why.Error()), "not_logged_before", skipped)...)
	}
}

// name is the identity, or for an unknown caller the name in its certificate.
func (c *caller) name() string { return cmp.Or(c.identity, c.call.Name()) }

// origin is the caller's address for a log. "@" is how Go writes the unnamed end of a Unix socket.
func (c *caller) origin() string {
	if c.call.From == "@" {
		return "local"
	}
	return c.call.From
}

func (c *caller) who() []any {
	who := []any{"identity", short(c.name()), "from", c.origin(), "method", c.call.Method}
	if c.call.Lock != "" {
		who = append(who, "lock", short(c.call.Lock))
	}
	return who
}

// short bounds a text that a caller has chosen.
func short(text string) string { return fmt.Sprintf("%.512s", text) }
