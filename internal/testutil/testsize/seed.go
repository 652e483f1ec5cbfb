package testsize

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

const seedVariable = "RAFTLOCK_TEST_SEED"

// FirstSeed is the seed of the whole run: RAFTLOCK_TEST_SEED, or 1. Simulations count their
// seeds from it. "make nightly" sets a fresh one.
func FirstSeed() uint64 {
	text := os.Getenv(seedVariable)
	if text == "" {
		return 1
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		panic(fmt.Sprintf("%s is %q, must be a number", seedVariable, text))
	}
	return seed
}

// Rand returns a generator for one goroutine. Its numbers depend only on FirstSeed and the test's
// name, so a test draws the same ones alone as among others. Call it once, before any loop.
func Rand(tb testing.TB) *rand.Rand {
	return rand.New(rand.NewPCG(FirstSeed(), uint64(crc32.ChecksumIEEE([]byte(tb.Name())))))
}

// Seed is the first number of Rand, for a test that needs only one seed.
func Seed(tb testing.TB) uint64 { return Rand(tb).Uint64() }
