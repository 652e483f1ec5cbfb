// Package lockrun runs a program under a lock, for raftlock lock and raftlock once. It waits
// for the lock, tells package supervise how long the lock lasts, and releases it afterwards.
package lockrun
