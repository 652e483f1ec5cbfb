package peers

// A Guard is what a stream of this module's transport knows about its peer. A wrapper around a stream embeds GuardOf it.
type Guard interface {
	// SpeaksFor returns an error if the peer's certificate is not that of the member with this name and address.
	SpeaksFor(name, addr string) error
	// Trust lifts the limits that apply to strangers.
	Trust()
	// Gone is closed with the connection. It may be nil.
	Gone() <-chan struct{}
}

// Unguarded is the Guard of a transport without certificates and limits, such as one of the user's own.
type Unguarded struct{}

func (Unguarded) SpeaksFor(_, _ string) error { return nil }
func (Unguarded) Trust()                      {}
func (Unguarded) Gone() <-chan struct{}       { return nil }

// GuardOf returns the stream's Guard, or Unguarded.
func GuardOf(s Stream) Guard {
	if guard, ok := s.(Guard); ok {
		return guard
	}
	return Unguarded{}
}
