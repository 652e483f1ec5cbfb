//go:build released

package main

// diskless is empty, because older commits have no arbiter.
var diskless []system
