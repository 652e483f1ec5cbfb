//go:build !linux

package main

import "time"

// sleepOnProcessor returns at once, so its caller spins.
func sleepOnProcessor(time.Duration) {}
