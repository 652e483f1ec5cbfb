package client

// TLSFiles names PEM files with certificates. They are read again for each new
// connection, so you can renew them while the program runs. While a file is missing or
// broken, its last good version is used. Give absolute paths if your process changes its
// working directory.
type TLSFiles struct {
	// Cert is the own certificate, followed by its intermediate CAs. Key is its private
	// key. Give both or none.
	Cert, Key string

	// CA holds the CAs that the other side's certificate must come from. For a client,
	// empty means the CAs of the system.
	CA string
}
