// Package poll waits for a condition that has no channel.
package poll
