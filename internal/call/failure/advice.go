package failure

// The usual causes if a member closes a new connection. gRPC reports only EOF, a broken pipe or a bad certificate.
const (
	// AdviceWithoutTLS is for a client that has no TLS.
	AdviceWithoutTLS = "if the member has a secret or TLS, issue a certificate with `raftlock cert`, and pass it as Config.TLSFiles " +
		"to client.Dial or NewRaftLockClient, because the builder has no TLS; " + AdvicePort
	// AdvicePort is for any client.
	AdvicePort = "with fixed members or ListenClient, check that this is its client port, not its peer port"
)
