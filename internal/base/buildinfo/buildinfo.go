// Package buildinfo tells which version of raftlock this program contains.
package buildinfo

import (
	"cmp"
	"runtime/debug"
)

const (
	module  = "github.com/raftlock/raftlock"
	unknown = "(devel)"
)

// Version is what the go command wrote into the binary for this module. In a service
// that embeds a member, that is not the version of the service.
func Version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unknown
	}
	for _, m := range append(info.Deps, &info.Main) {
		if m.Path == module {
			return cmp.Or(cmp.Or(m.Replace, m).Version, unknown)
		}
	}
	return unknown
}
