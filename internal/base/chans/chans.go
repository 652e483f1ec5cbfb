// Package chans has the two operations on signal channels that never block.
package chans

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
