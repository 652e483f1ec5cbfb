// Package arbitration is an instance's side of its arbiter. Only its Keeper reads and writes the arbiter's record
// and the rows of finished work. It also owns the node's mandate, and the generated secret.
//
//	keeper := arbitration.New(cfg, host, life)
//	keeper.Start(log)
//	...                              // the instance runs, and its node stops
//	mark, err := keeper.MarkClosed(readLog)
//
// mandate.Machine decides when the keeper visits the arbiter, and what it does there. visit.go tells the machine
// the situation, and carries its steps out. record.go reads and writes the record, and renewal.go renews it.
// takeover.go begins a generation, and closing.go ends one, with latemark.go
// if the arbiter is away. grants.go passes the held locks from one to the next. workrow.go saves finished work, and secret.go
// admits newcomers. proof.go spares a start its wait. status.go and log.go tell operators about all of this.
//
// The keeper reaches its instance only through Host. The instance reports to the keeper only through the
// events of State.
package arbitration
