package parse

import (
	"strings"
	"testing"
	"time"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "-1s": -time.Second, "1h30m": 90 * time.Minute, "\"30s\"\r\n": 30 * time.Second,
		"6d": 144 * time.Hour, "1.5d": 36 * time.Hour, "1d12h": 36 * time.Hour,
	} {
		if got, err := Duration(text); got != want || err != nil {
			t.Errorf("Duration(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "30", "d", ".d", "1d2", "1dh", "1d-1h", "1h1d", "1 5s", "106752d", "106751d24h"} {
		if got, err := Duration(text); err == nil || !strings.Contains(err.Error(), "30s") {
			t.Errorf("Duration(%q) = %v, %v; want an error with an example", text, got, err)
		}
	}
}
