package client

// TLSFiles names PEM files with certificates. They are read again for each new
// connection, so you can renew them while the program runs. While a file is missing or
// broken, its last good version is used. Give absolute paths if your process changes its
// working directory.
type TLSFiles struct {
	// Cert is the path of this side's certificate, followed by any intermediate CAs. Key is the
	// path of its private key. Set both or neither.
	Cert, Key string

	// CA is the path of the CA certificates that verify the other side. If it is empty, a client
	// uses the system's CAs.
	CA string
}
