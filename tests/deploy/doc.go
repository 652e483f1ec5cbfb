// Package deploy has only tests. They do to real processes what Kubernetes does to the
// pods of a StatefulSet, while all of them take locks:
//
//	RAFTLOCK_LONG=1 go test ./tests/deploy -pods 20
//	make upgrade FROM=v1.0.0
//
// make upgrade mixes pods of two versions, with InitialCluster and with Join.
//
// Each pod has a name that resolves late, and a new address of the loopback interface at
// each start. So the tests run on Linux only.
package deploy
