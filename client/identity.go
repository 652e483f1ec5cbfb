package client

import (
	"crypto/rand"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/raftlock/raftlock/internal/call/input"
)

// NewClientID may not exceed what a cluster takes for a ClientID, 256 bytes;
// these leave room for the process id and the random part.
const (
	maxPrefixBytes = 128
	maxHostBytes   = 64
	randomChars    = 16 // 80 bits
)

// NewClientID returns a ClientID that no other process has, and no other call
// of this function: the prefix, the host, the process id and 80 random bits,
// joined by dashes. The prefix is for people who look at a lock and wonder who
// holds it. Control characters and broken UTF-8 are taken out of it, and what
// exceeds 128 bytes is cut off; it may be empty.
//
// Call it once when a process starts. An id that is stored and used again
// after a restart would share the locks of a predecessor that may still run.
func NewClientID(prefix string) string {
	host, _ := os.Hostname() // it is for people; the random part makes it unique
	return joinID(prefix, host, os.Getpid(), rand.Text()[:randomChars])
}

func joinID(prefix, host string, pid int, random string) string {
	parts := make([]string, 0, 4)
	for _, part := range []string{input.Printable(prefix, maxPrefixBytes), input.Printable(host, maxHostBytes)} {
		if part != "" {
			parts = append(parts, part)
		}
	}
	return strings.Join(append(parts, strconv.Itoa(pid), random), "-")
}

// processID is a ClientID without prefix and random part. Each hold needs one, and it costs two system calls.
var processID = sync.OnceValue(func() string {
	id := NewClientID("")
	return id[:len(id)-randomChars]
})
