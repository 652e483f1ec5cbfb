package raftlock

// minMemory is a little more than an idle member takes.
const minMemory = 64 << 20

// fitMemory derives the limits that are not given from Memory. It raises none above its default.
func (c *Config) fitMemory() {
	if c.Memory < minMemory {
		return
	}
	// The log in memory grows to four times the table before a snapshot is due.
	setDefault(&c.Limits.Bytes, c.shareOfMemory(8, 2<<30))
	// All waiters fit into one member's room for open calls. That leaves room to take free locks.
	setDefault(&c.Limits.Waiters, int(c.shareOfMemory(128<<10, 1_000_000)))
	setDefault(&c.Limits.Pending, int(c.shareOfMemory(64<<10, 65_536)))
}

// shareOfMemory returns one of so many parts of Memory, but no more than most.
func (c *Config) shareOfMemory(parts, most int64) int64 {
	if c.Memory == 0 {
		return most
	}
	return min(c.Memory/parts, most)
}

func (c *Config) validateMemory(fault func(field, format string, args ...any)) {
	if c.Memory != 0 && c.Memory < minMemory {
		fault("Memory", "%d bytes is too little: a member needs at least %d MiB", c.Memory, minMemory>>20)
	}
}
