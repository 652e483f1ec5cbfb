package join

import (
	"context"
	"strings"
	"sync"

	"github.com/raftlock/raftlock/arbiter"
)

// smallStore is like a bucket that keeps each version.
type smallStore struct {
	arbiter.Store
	isPublic bool

	mu      sync.Mutex
	written []byte
}

func (*smallStore) Describe() arbiter.Description {
	return arbiter.Description{Location: "memory", KeepsSecrets: true}
}

func (s *smallStore) LoadFromPrimary(ctx context.Context) ([]byte, string, arbiter.Primary, error) {
	record, version, err := s.Load(ctx)
	if s.isPublic && version != "" {
		version = arbiter.PublicPrefix + version
	}
	return record, version, arbiter.Primary{ID: "bucket"}, err
}

func (s *smallStore) Swap(ctx context.Context, version string, record []byte) error {
	s.mu.Lock()
	s.written = append(s.written, record...)
	s.mu.Unlock()
	return s.Store.Swap(ctx, strings.TrimPrefix(version, arbiter.PublicPrefix), record)
}

func (s *smallStore) hasShown(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(string(s.written), text)
}
