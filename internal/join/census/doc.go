// Package census has what an instance says about itself, and what the answers of several instances show:
// a second cluster, a shared address, or a copy of a data directory.
package census
