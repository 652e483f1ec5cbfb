package settings

import "fmt"

// NoMode lists the modes for an instance that has none. The arguments spell them as fields, variables or flags.
func NoMode(arbiter, join, initialCluster, standalone string) string {
	return fmt.Sprintf("no mode is set; choose one: "+
		"%s, for replicas that find each other and recover by themselves; "+
		"%s, for replicas behind a DNS name, which you bootstrap once; "+
		"%s, for fixed members with persistent disks; "+
		"or %s, for an instance that shares its locks with no other "+
		"(https://github.com/raftlock/raftlock/blob/main/docs/guides/other-setups.md)", arbiter, join, initialCluster, standalone)
}

// NoModeInGo is [NoMode] for the fields of embed.Config.
func NoModeInGo() string {
	return NoMode("Arbiter (a SQL database, an S3 bucket or a Kubernetes Lease)", "Join", "InitialCluster", "Standalone")
}
