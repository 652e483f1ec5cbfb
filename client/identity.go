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

// NewClientID returns a unique ClientID. It consists of the prefix, the host name, the process ID
// and 80 random bits, joined by dashes. The prefix helps people to identify a holder, and may be
// empty. It is stripped of control characters and invalid UTF-8, and truncated to 128 bytes.
//
// Call it once when the process starts. Do not reuse an ID after a restart, because the new process
// would share the locks of the old one, which may still be running.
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
