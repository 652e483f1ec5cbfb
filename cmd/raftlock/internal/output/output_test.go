package output

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"
)

// An output that nobody reads costs bounded memory. When it is read again, it says
// what is missing.
func TestOutputQueueDropsAndSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, pipe := io.Pipe()
		q := newOutputQueue(pipe, io.Discard)
		_, _ = io.WriteString(q, "first\n")
		synctest.Wait()
		line := strings.Repeat("x", maxBacklog/4-1) + "\n"
		for range 7 {
			_, _ = io.WriteString(q, line)
		}
		go func() {
			q.close()
			_ = pipe.Close()
		}()
		got, err := io.ReadAll(reader)
		want := "first\n" + strings.Repeat(line, 4) + "raftlock: 3 lines were dropped because the output was blocked\n"
		if err != nil || string(got) != want {
			t.Errorf("read %d bytes that end with %q, %v; want %d", len(got), got[max(0, len(got)-70):], err, len(want))
		}
	})
}

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}
