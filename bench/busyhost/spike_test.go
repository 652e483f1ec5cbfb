package main

import (
	"os"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if os.Getenv(jobVariable) != "" {
		main()
	}
	m.Run()
}

func TestShortSpikeIsMeasured(t *testing.T) {
	chosen, err := chooseShapes("all-paced")
	if err != nil {
		t.Fatal(err)
	}
	r, err := measure(t.Context(), chosen[0], options{Length: 3 * time.Second})
	if err != nil || r.rate == 0 || !(r.served > 0) || r.lost30 > 0 {
		t.Errorf("got %+v, %v", r, err)
	}
}
