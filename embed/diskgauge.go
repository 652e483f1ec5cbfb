package embed

import (
	"context"
	"sync"
)

// diskGauge measures a size on the disk in a goroutine of its own. A file system that hangs
// must not hold up the metrics: they tell the operator about it.
type diskGauge struct {
	measure func() int64

	mu      sync.Mutex
	bytes   int64         // as measured last
	running chan struct{} // closed when the measurement ends; nil if there is none
}

// get returns the size. If ctx ends first, it returns the last one that was measured.
func (s *diskGauge) get(ctx context.Context) int64 {
	select {
	case <-s.start():
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

// start begins a measurement, unless one is running: each one that hangs keeps a thread.
func (s *diskGauge) start() (ended <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		s.running = make(chan struct{})
		go func() {
			bytes := s.measure()
			s.mu.Lock()
			defer s.mu.Unlock()
			close(s.running)
			s.bytes, s.running = bytes, nil
		}()
	}
	return s.running
}
