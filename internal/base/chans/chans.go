// Package chans has operations on channels that only signal. None of them blocks.
package chans

import "context"

// IsClosed reports whether c is closed. Nothing may be sent on c. A nil channel is open.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Signal puts a token into c, and reports whether there was room. A nil channel has none.
func Signal(c chan<- struct{}) bool {
	select {
	case c <- struct{}{}:
		return true
	default:
		return false
	}
}

// Until returns a context that also ends when c is closed. It has a goroutine until it ends.
func Until(ctx context.Context, c <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-c:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
