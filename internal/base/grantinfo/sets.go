package grantinfo

import (
	"runtime"
	"slices"
	"sync"
	"weak"
)

const (
	// endedBytes bounds the memory of the sets that the process keeps only because they have ended lately.
	endedBytes = 8 << 20
	// A Set costs about bytesPerSet with its place in the table, and bytesPerLock beyond each name.
	bytesPerSet, bytesPerLock = 200, 24
)

// A Set is the locks of one hold that has several. Its token finds it, so that package fence needs no context.
//
// The process knows a Set while anything refers to it, as its Held does. A program may also keep only the
// token. So after its end, a Set is known until later ones have filled endedBytes.
type Set struct {
	Locks []string // sorted; read-only

	origin any
	ended  sync.Once
}

// table is of the whole process, because a fence.DB knows no client.
var table struct {
	sync.RWMutex
	byToken map[int64][]weak.Pointer[Set] // two clusters may issue the same token
	ended   []*Set                        // the oldest is first
	bytes   int                           // of ended
}

// NewSet makes a set known under its token. origin is for Forget, and must be comparable.
func NewSet(token int64, sortedLocks []string, origin any) *Set {
	s := &Set{Locks: sortedLocks, origin: origin}
	ref := weak.Make(s)
	table.Lock()
	defer table.Unlock()
	if table.byToken == nil {
		table.byToken = map[int64][]weak.Pointer[Set]{}
	}
	table.byToken[token] = append(table.byToken[token], ref)
	runtime.AddCleanup(s, dropCollected, token)
	return s
}

func dropCollected(token int64) {
	table.Lock()
	defer table.Unlock()
	dropLocked(token, func(s *Set) bool { return s == nil })
}

func dropLocked(token int64, isDropped func(*Set) bool) {
	left := slices.DeleteFunc(table.byToken[token], func(ref weak.Pointer[Set]) bool { return isDropped(ref.Value()) })
	if len(left) == 0 {
		delete(table.byToken, token)
		return
	}
	table.byToken[token] = left
}

// End says that the hold was lost or released. It may be called again, and concurrently.
func (s *Set) End(error) {
	s.ended.Do(func() {
		size := s.size()
		table.Lock()
		defer table.Unlock()
		for len(table.ended) > 0 && table.bytes+size > endedBytes {
			table.bytes -= table.ended[0].size()
			table.ended[0], table.ended = nil, table.ended[1:]
		}
		table.ended, table.bytes = append(table.ended, s), table.bytes+size
	})
}

func (s *Set) size() int {
	size := bytesPerSet
	for _, lock := range s.Locks {
		size += bytesPerLock + len(lock)
	}
	return size
}

// LocksWith returns the locks of the sets that have the token and one of the names, in any order. It cannot
// tell two clusters apart that have issued the token for the same name, and then returns the locks of both.
func LocksWith(token int64, names []string) (locks []string) {
	table.RLock()
	defer table.RUnlock()
	for _, ref := range table.byToken[token] {
		if s := ref.Value(); s != nil && slices.ContainsFunc(names, s.has) {
			locks = append(locks, s.Locks...)
		}
	}
	return locks
}

func (s *Set) has(lock string) bool {
	_, found := slices.BinarySearch(s.Locks, lock)
	return found
}

// Forget is for the end of a test's cluster. In virtual time, the next one issues the same tokens.
func Forget(origin any) {
	table.Lock()
	defer table.Unlock()
	isForgotten := func(s *Set) bool { return s == nil || s.origin == origin }
	for token := range table.byToken {
		dropLocked(token, isForgotten)
	}
	table.ended = slices.DeleteFunc(table.ended, func(s *Set) bool {
		if isForgotten(s) {
			table.bytes -= s.size()
		}
		return isForgotten(s)
	})
}
