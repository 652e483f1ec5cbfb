package embed

// minMemory is a little more than an idle member takes.
const minMemory = 64 << 20

// fitMemory derives the limits that are not given from Memory. It raises none above its default.
func (c *Config) fitMemory() {
	if c.Memory < minMemory {
		return
	}
	// The log in memory grows to four times the table before a snapshot is due.
	derive(&c.Limits.Bytes, c.Memory/8, 2<<30)
	// All waiters fit into one member's room for open calls. That leaves room to take free locks.
	derive(&c.Limits.Waiters, c.Memory/(128<<10), 1_000_000)
	derive(&c.Limits.Pending, c.Memory/(64<<10), 65_536)
	derive(&c.Snapshots.MinLogBytes, c.Memory/16, 64<<20)
	derive(&c.Snapshots.KeepLogBytes, c.Memory/32, 64<<20)
}

func derive[T int | int64](limit *T, share, most int64) {
	if *limit == 0 {
		*limit = T(min(share, most))
	}
}

func (c *Config) validateMemory(fault func(field, format string, args ...any)) {
	if c.Memory != 0 && c.Memory < minMemory {
		fault("Memory", "%d bytes are too few: a member needs at least %d MiB", c.Memory, minMemory>>20)
	}
}
