// Package logstate reads what a member's log knows, and writes the first state of a new cluster.
// It works on any storage.Storage that no node uses. Package recovery explains the rules.
//
//	old, id, err := logstate.Read(disk)
//	next, report, err := old.Successor(id.Name, id.Members[id.Name], options)
//	err = next.Install(ctx, disk)
package logstate
