package testsize

import "testing"

// rerun stands for another run of a test with that name.
type rerun struct {
	testing.TB
	name string
}

func (r *rerun) Name() string { return r.name }

func TestSeedsDependOnlyOnTheRunAndTheName(t *testing.T) {
	draw := func(run, name string) [2]uint64 {
		t.Setenv(seedVariable, run)
		random := Rand(&rerun{t, name})
		return [2]uint64{random.Uint64(), random.Uint64()}
	}
	seeds := draw("", "a")
	if seeds[0] == seeds[1] {
		t.Error("two rounds of a test get the same seed")
	}
	if draw("", "b") == seeds || draw("2", "a") == seeds {
		t.Error("another test, or another run, gets the same seeds")
	}
	if again := draw("1", "a"); again != seeds {
		t.Errorf("a rerun gets %d, want %d", again, seeds)
	}
}
