// Package certs gives each TLS handshake the certificates that are on disk at that
// moment, the CAs included, and tells when they expire.
//
//	source, err := certs.Open(nil, certs.Files{Cert: "n1.pem", Key: "n1.key", CA: "ca.pem"}, logger)
//	server := grpc.NewServer(grpc.Creds(source.Credentials(nil)))
//
// A file that is missing, broken, half written or hangs changes nothing: the last good
// version stays in use. Connections that are open are not checked again.
package certs
