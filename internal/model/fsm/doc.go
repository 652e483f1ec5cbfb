// Package fsm is the lock table as seen by the code that replicates it.
//
// The table itself is in the root package. The packages below only know the interface
// Machine, so they cannot depend on its rules.
//
//	outcome := table.ApplyEach(&entry, nil)
//	page := table.View().List(&fsm.Query{Limit: 100})
//
// Load, Save and Receive move a table between memory and a snapshot on disk. They leave no
// file behind when they fail.
package fsm
