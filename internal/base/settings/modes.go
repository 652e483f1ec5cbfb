package settings

import "fmt"

// Modes lists the modes for an instance that has none. The arguments spell them as fields, variables or flags.
func Modes(arbiter, join, initialCluster, standalone string) string {
	return fmt.Sprintf("choose one: "+
		"%s, for replicas that find each other and recover by themselves; "+
		"%s, for replicas behind a DNS name, which you bootstrap once; "+
		"%s, for fixed members with persistent disks; "+
		"or %s, for an instance that shares its locks with no other "+
		"(https://github.com/raftlock/raftlock/blob/main/docs/guides/other-setups.md)", arbiter, join, initialCluster, standalone)
}

// NoModeInGo is the error text for an embed.Config without a mode.
func NoModeInGo() string {
	return "no mode is set; " + Modes("Arbiter (a SQL database, an S3 bucket or a Kubernetes Lease)", "Join", "InitialCluster", "Standalone")
}
