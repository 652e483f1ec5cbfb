// Package lifetime starts and ends the goroutines of one member.
//
//	life := lifetime.New(clock, logger)
//	life.Go("outbox", run)
//	life.End(lifetime.ErrClosed)
//	life.Wait()
//
// A panic in such a goroutine ends the member, never the process.
package lifetime
