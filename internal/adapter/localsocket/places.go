package localsocket

import "github.com/raftlock/raftlock/internal/adapter/walstore"

// Places returns this user's private directories, the best first. The last one is in memory, if the
// machine has such a place, so a container with a read-only root file system has one, too.
func Places() []string {
	machine := walstore.ThisMachine()
	if machine.Memory == "" {
		return machine.Places
	}
	return append(machine.Places, machine.Memory)
}
