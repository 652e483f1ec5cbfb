package distance

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelayDoesNotAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender, from := net.Pipe()
		to, receiver := net.Pipe()
		go copyLate(to, from, time.Second)
		begun := time.Now()
		for _, text := range []string{"a", "b", "c"} {
			if _, err := io.WriteString(sender, text); err != nil {
				t.Fatal(err)
			}
		}
		sender.Close()
		if got, err := io.ReadAll(receiver); string(got) != "abc" || time.Since(begun) != time.Second {
			t.Errorf("got %q after %v, want abc after 1s (error: %v)", got, time.Since(begun), err)
		}
	})
}
