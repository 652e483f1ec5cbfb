package server

import (
	"os"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
)

// limitFlags has the flag for each field that bounds a member.
var limitFlags = map[string]string{
	"Memory": "memory", "Limits.Bytes": "max-table-bytes", "Limits.Locks": "max-locks", "Limits.Waiters": "max-waiters",
	"Limits.LockWaiters": "max-lock-waiters", "Limits.Pending": "max-pending", "Limits.MinTTL": "min-ttl", "Limits.MaxTTL": "max-ttl",
	"Limits.DefaultTTL": "default-ttl", "Limits.DefaultWait": "default-wait", "Limits.MaxWait": "max-wait",
}

func (s *Server) registerLimits(cmd *cobra.Command) {
	f, l := cmd.Flags(), &s.cfg.Limits
	f.Var((*flags.Size)(&s.cfg.Memory), "memory", "memory for this member, like 256MiB; it sets GOMEMLIMIT and the limits that you do not give")
	f.Var((*flags.Size)(&l.Bytes), "max-table-bytes", "memory for locks, waiters and their metadata; default: 2GiB, or by --memory")
	f.IntVar(&l.Locks, "max-locks", 0, "largest `number` of locks, with those freed in the last minute; default: 4000000")
	f.IntVar(&l.Waiters, "max-waiters", 0, "largest `number` of waiters; default: 1000000, or by --memory")
	f.IntVar(&l.LockWaiters, "max-lock-waiters", 0, "largest `number` of waiters for one lock; default: 10000")
	f.IntVar(&l.Pending, "max-pending", 0, "largest `number` of calls that wait for a commit; default: 65536, or by --memory")
	f.DurationVar(&l.MinTTL, "min-ttl", 0, "shortest TTL; default: 100ms")
	f.DurationVar(&l.MaxTTL, "max-ttl", 0, "longest TTL; default: 744h")
	f.DurationVar(&l.DefaultTTL, "default-ttl", 0, "TTL of a call that gives none; default: 30s")
	f.DurationVar(&l.DefaultWait, "default-wait", 0, "wait of a call that gives none; default: 1m")
	f.DurationVar(&l.MaxWait, "max-wait", 0, "longest wait of one call; default: 24h")
	for _, name := range limitFlags {
		flags.FromEnvironment(cmd, name)
	}
}

// withLimitFlags names flags instead of fields in the text of an error.
func withLimitFlags(text string) string {
	for field, name := range limitFlags {
		text = strings.ReplaceAll(text, "config: "+field+":", "--"+name+":")
	}
	return text
}

// limitHeap gives --memory to the garbage collector, unless GOMEMLIMIT is set.
func limitHeap(memory int64) (undo func()) {
	if memory <= 0 || os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	before := debug.SetMemoryLimit(memory)
	return func() { debug.SetMemoryLimit(before) }
}
