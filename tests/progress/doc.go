// Package progress checks that a busy lock keeps finishing work.
//
// Requests arrive in an open loop: none waits for the one before it. They have mixed deadlines, some
// are cancelled, and their work takes time and sometimes fails. After each fault or burst, the rate
// of finished work must return to 90 % of what it was. The test is seeded, and runs in virtual time.
package progress
