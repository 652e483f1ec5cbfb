package startup

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// askFunc meets a member. It may be called concurrently, and returns soon when ctx ends.
type askFunc = func(ctx context.Context, name string) (Hello, error)

// patience is how long a member waits for an answer before it asks the next one as well. It
// does not ask all at once: each of them would propose its admission.
const patience = 500 * time.Millisecond

// reply is what came of asking a member.
type reply struct {
	name  string
	hello Hello
	err   error
}

// replies are those of one round, by name.
type replies map[string]reply

// of stands in for asking a member.
func (all replies) of(_ context.Context, name string) (Hello, error) {
	if got, ok := all[name]; ok {
		return got.hello, got.err
	}
	return Hello{}, errNotYet
}

// failed are the members that have refused, or could not be reached.
func (all replies) failed() []string {
	return slices.DeleteFunc(membership.Names(all), func(name string) bool { return all[name].err == nil })
}

// askAll returns when all others have answered or failed, or when one lets this member join.
// While one is silent, it asks again those that have failed: a join often takes two questions.
func (a *Bootstrap) askAll(ctx context.Context, ask askFunc) replies {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mine := a.Identity()
	others := a.others(&mine)
	all, open, came := replies{}, map[string]bool{}, make(chan reply, len(others))
	wait := a.clock.NewTimer(patience)
	defer wait.Stop()
	for next := others; len(all) < len(others) || len(open) > 0; {
		if len(next) > 0 {
			name := next[0]
			next, open[name] = next[1:], true
			asking.Go(func() {
				hello, err := ask(ctx, name)
				came <- reply{name, hello, err}
			})
		}
		wait.Reset(patience)
		select {
		case got := <-came:
			delete(open, got.name)
			all[got.name] = got
			if got.err == nil && hasPlaceAt(&mine, &got.hello) && checkWayBack(&mine, &got.hello) == nil {
				return all
			}
		case <-wait.C:
			if len(next) == 0 && len(all) < len(others) {
				next = slices.DeleteFunc(all.failed(), func(name string) bool { return open[name] })
			}
		}
	}
	return all
}

// others are the members to ask.
func (a *Bootstrap) others(mine *storage.Identity) []string {
	names := slices.Clone(a.hello.Initial)
	if mine.Members != nil {
		names = membership.Names(mine.Members) // not those who have a place, and may never come
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == mine.Name })
}

// hasPlaceAt reports whether this member has no cluster, and a started peer knows its disk.
func hasPlaceAt(mine *storage.Identity, theirs *Hello) bool {
	return mine.Members == nil && theirs.Started && theirs.Members[mine.Name].Incarnation == mine.Incarnation
}
