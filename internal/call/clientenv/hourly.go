package clientenv

import "context"

// WarnHourly logs a mistake that each call with the subject would meet again. All clients of a member
// share the limit. The calls of a mock have nothing in common.
func (l *Log) WarnHourly(ctx context.Context, subject, message string, args ...any) {
	reached := l.reachedClient()
	if c, ok := reached.(OutageLogging); !ok || c.OutageLog().AdmitHourly(subject, Clock(reached).Now()) {
		l.Logger().WarnContext(ctx, message, args...)
	}
}
