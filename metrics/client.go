package metrics

// Client is what a client over the network measures, in addition to the counts of
// client.Metrics.
type Client struct {
	// LocksLost counts the holds that ended with client.ErrLockLost.
	LocksLost uint64
	// Calls has the durations of calls, by operation, such as "Acquire".
	Calls map[string]Histogram
	// AcquiresShed counts the acquires that this client did not send because of an overload.
	AcquiresShed uint64
}

// ClientSource is implemented by what GetMetrics returns for a client of client.Dial.
type ClientSource interface {
	// Measured returns the values of this moment.
	Measured() Client
}

// LossCounter is a client that counts lost locks. Do, Hold and lock handles tell
// their client if it has this method. A wrapper of a client should pass the call on.
type LossCounter interface {
	// CountLostLock counts one lost lock. It must not block, and must not call
	// the holder back.
	CountLostLock()
}
