package client

// StreamMode controls whether Acquire, Release, Renew and withdrawals share one gRPC stream. The
// stream has the same semantics as unary calls, and is several times faster. However, unary
// interceptors do not see calls on a stream.
type StreamMode int

const (
	// StreamAuto uses the stream unless you have set gRPC options, which might include an
	// interceptor that must see every call.
	StreamAuto StreamMode = iota
	// StreamOn uses the stream even if you have set gRPC options.
	StreamOn
	// StreamOff makes every call a unary call.
	StreamOff
)

// streamMessage is the least MaxMessageSize that every message of a stream fits into.
const streamMessage = 64 << 10

// usesStream resolves StreamAuto. Call it before the client adds DialOptions of its own.
func (c *Config) usesStream() bool {
	return c.MaxMessageSize >= streamMessage && (c.Stream == StreamOn || c.Stream == StreamAuto && len(c.DialOptions) == 0)
}
