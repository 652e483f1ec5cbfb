package codec

// The state hash is a sum of item hashes, so that a change costs the hash of
// what was and of what is. An item's hash takes a word at a time and is not
// meant to withstand an adversary: it finds members that have diverged.
const (
	HashSeed  = 0x5af1_0c6b_9d27_e3a5
	hashPrime = 0x9fb2_1c65_1e98_df25
)

// HashWord adds a number to a hash. It is reversible for each h, so it loses nothing.
func HashWord(h, v uint64) uint64 {
	h = (h ^ v) * hashPrime
	return h ^ h>>32
}

// HashString adds a string and its length to a hash.
func HashString(h uint64, s string) uint64 {
	h = HashWord(h, uint64(len(s)))
	for len(s) >= 8 {
		h = HashWord(h, word(s))
		s = s[8:]
	}
	if len(s) == 0 {
		return h
	}
	var last uint64
	for i := range len(s) {
		last |= uint64(s[i]) << (8 * i)
	}
	return HashWord(h, last)
}

// word reads eight bytes; the compiler makes one load of it.
func word(s string) uint64 {
	_ = s[7]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// HashEnd spreads the last words over all bits: sums need that.
func HashEnd(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51_afd7_ed55_8ccd
	h ^= h >> 33
	h *= 0xc4ce_b9fe_1a85_ec53
	return h ^ h>>33
}
