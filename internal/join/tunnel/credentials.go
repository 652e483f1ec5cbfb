package tunnel

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"
)

// tunnelCredentials tell gRPC that a tunnel is private: it has the TLS of the peers, or stays on
// this machine. Otherwise gRPC would refuse a user's per-call credentials.
type tunnelCredentials struct {
	credentials.TransportCredentials
}

func (tunnelCredentials) ClientHandshake(_ context.Context, _ string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return conn, tunnelInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

func (tunnelCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: tunnelInfo{}.AuthType()}
}

func (c tunnelCredentials) Clone() credentials.TransportCredentials { return c }

type tunnelInfo struct{ credentials.CommonAuthInfo }

func (tunnelInfo) AuthType() string { return "tunnel" }
