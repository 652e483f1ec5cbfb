//go:build !linux

package presence

// Mark does nothing on this system.
type Mark struct{}

// Set does nothing.
func (*Mark) Set(_, _ string) {}

// Clear does nothing.
func (*Mark) Clear() {}

// IsAlone is false, because nothing is certain.
func IsAlone(_, _ string) bool { return false }
