package metrics

// Client holds the metrics of a remote client that client.Metrics does not provide.
type Client struct {
	// LocksLost counts the holds that ended with client.ErrLockLost.
	LocksLost uint64
	// Calls has the durations of calls, by operation, such as "Acquire".
	Calls map[string]Histogram
	// AcquiresShed counts the acquires that this client did not send because of an overload.
	AcquiresShed uint64
}

// ClientSource is implemented by the result of GetMetrics on a client from client.Dial.
type ClientSource interface {
	// Measured returns the current metrics.
	Measured() Client
}

// LossCounter is implemented by clients that count lost locks. client.Do, client.Hold and lock
// handles call it when they lose a lock. Behind a wrapper without this method, they count at the client
// that has acquired the lock. A wrapper with the method should forward the call.
type LossCounter interface {
	// CountLostLock counts one lost lock. It must not block, and must not call any method of the
	// holder.
	CountLostLock()
}
