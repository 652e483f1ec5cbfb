//go:build windows && wine

package walstore

import _ "unsafe" // for go:linkname

// Under Wine 8, t.TempDir can clean up only in the way that Go has for older file systems.
//
//go:linkname deleteAsOnOlderSystems internal/syscall/windows.TestDeleteatFallback
var deleteAsOnOlderSystems bool

func init() { deleteAsOnOlderSystems = true }
