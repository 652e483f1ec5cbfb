// Package progress checks that a busy lock keeps finishing work.
//
// Requests arrive in an open loop: none waits for the one before it. They have mixed deadlines, some
// are cancelled, and their work takes time and sometimes fails. After each fault or burst, the rate
// of finished work must return to 90 % of what it was. The test is seeded, and runs in virtual time.
//
// It also checks that the rules for emergencies do no harm on an ordinary day. Each seed draws a
// workload, and runs it with an adaptive rule and with the plain one: a mutex's margin against first
// in, first out; the gate against no gate; and Spread's moves against retrying in place. No class of
// callers may do worse. RAFTLOCK_SIM_SEEDS sets the number of seeds.
package progress
