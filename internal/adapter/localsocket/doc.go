// Package localsocket lets the raftlock command find and reach the instances that its user runs on this machine.
//
// Each instance listens at a Unix socket in a directory that only its user can enter. It begins every
// connection with a [Greeting], and then speaks gRPC. The socket is the only credential: nothing is
// stored, and the file of a dead process gives access to nothing.
package localsocket
