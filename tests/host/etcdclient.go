//go:build tidy

package host

// Nothing builds this file. Its import makes go mod tidy keep etcd's client in go.mod. We raise
// a program's etcd/api to our version, and an older client does not compile with that.
import _ "go.etcd.io/etcd/client/v3"
