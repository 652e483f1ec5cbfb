// Package embed opens a member of a lock cluster with everything it needs: a
// data directory with a write-ahead log, a listener for its peers, TLS. One
// call, the same for the first start and for every restart:
//
//	member, err := embed.Start(ctx, embed.Config{
//		Name:           "n1",
//		DataDir:        "/var/lib/myservice/locks",
//		InitialCluster: map[string]string{"n1": "10.0.0.1:7101", "n2": "10.0.0.2:7101", "n3": "10.0.0.3:7101"},
//		PeerTLSFiles:   embed.TLSFiles{Cert: "n1.pem", Key: "n1.key", CA: "ca.pem"},
//	})
//	if err != nil { … }
//	defer member.Close()
//	locks := member.Client()
//
// Any number of instances can have this configuration, each with its own Name, if it also
// sets ListenClient. Those that InitialCluster does not name run as clients of the members.
//
// If instances have no fixed names or lasting disks, set Join and Secret instead: see docs/guides/join.md.
//
// For a cluster of one member, set Standalone instead of InitialCluster.
//
// With ListenClient (and ClientTLS) the member serves programs that do not embed, over
// gRPC: the service of package pb, gRPC's health service and reflection. Any member
// takes any call. A host that has a gRPC server already registers the service there
// instead (Member.RegisterService); Member.HealthHandler is for its HTTP server.
//
// A process may run any number of members. The package sets no signal handler,
// and writes to no standard stream. But it links etcd's write-ahead log, which registers
// Prometheus collectors and protobuf files globally. docs/reference/linking.md lists them, and has the
// remedy for the panic `proto: file "auth.proto" is already registered`.
package embed
