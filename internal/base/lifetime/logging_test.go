package lifetime

import (
	"log/slog"
	"testing"

	"github.com/raftlock/raftlock/internal/base/clock"
)

type writerFunc func()

func (f writerFunc) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

// The parts of a member log through loggers that they derive from the member's.
func TestIsLoggingSeesDerivedLoggers(t *testing.T) {
	var life *Lifetime
	var seen bool
	life = New(clock.Clock{}, slog.New(slog.NewTextHandler(writerFunc(func() { seen = life.IsLogging() }), nil)))
	for name, logger := range map[string]*slog.Logger{
		"the member's": life.Logger, "With": life.Logger.With("part", "raft"), "WithGroup": life.Logger.WithGroup("raft"),
	} {
		seen = false
		if logger.Info("a line"); !seen || life.IsLogging() {
			t.Errorf("%s: IsLogging is %t in the handler, and %t after it", name, seen, life.IsLogging())
		}
	}
}
