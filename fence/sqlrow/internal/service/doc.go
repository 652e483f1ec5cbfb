// Service is the program that the tests of a cluster without disks run as real processes. It embeds
// an instance, or is a remote client if LISTEN is empty. It reads commands from its input, and shuts
// down when the input ends.
//
// All processes of a deployment run in one directory. They append what they see to the file
// "events", and look up the name in Join in the file "peers".
//
// make arbiter-rollout also builds it in an older release, without arbiter.go. So the other files
// must use nothing new.
package main
