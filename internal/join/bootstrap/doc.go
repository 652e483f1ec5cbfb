// Package bootstrap decides whether instances with Join, and without an arbiter, may begin a new cluster,
// and which one does. Its functions are pure.
//
// Each instance stores a promise, which stands for the set of instances that it sees. A cluster begins only
// if all of them answer, make the same promise, and have never met a cluster.
package bootstrap
