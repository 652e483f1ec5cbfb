package certs_test

import (
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// Handshakes, health and metrics all read the files, and must not hang with their file system.
func TestFilesThatHangChangeNothing(t *testing.T) {
	files := certtest.NewCA(t, "old").Files(t, certtest.Leaf{Name: "n1"})
	next := certtest.NewCA(t, "new").Files(t, certtest.Leaf{Name: "n1"})
	synctest.Test(t, func(t *testing.T) {
		source, log := open(t, files)
		before, release := source.Config(), make(chan struct{})
		source.HoldCAs(release)
		if err := os.Rename(next.CA, files.CA); err != nil {
			t.Fatal(err)
		}
		if source.Config() != before || !strings.Contains(log.String(), "cannot be read in time") {
			t.Errorf("the old configuration is not in use, or the log does not say so:\n%s", log)
		}
		begun := time.Now()
		if source.Expiry().At.IsZero() || source.Config() != before || time.Since(begun) > 0 {
			t.Errorf("later calls have waited %v, or lack the old certificate", time.Since(begun))
		}
		close(release)
		synctest.Wait()
		if source.Config() == before {
			t.Error("the new CA is not in use")
		}
	})
}

// Anybody can begin handshakes faster than a network file system answers.
func TestFloodOfHandshakesDoesNotQueueForTheFiles(t *testing.T) {
	files := certtest.NewCA(t, "ca").Files(t, certtest.Leaf{Name: "n1"})
	synctest.Test(t, func(t *testing.T) {
		const reading = 20 * time.Millisecond
		source, log := open(t, files)
		source.SlowCAs(func() { time.Sleep(reading) })
		var handshakes sync.WaitGroup
		for range 300 {
			handshakes.Go(func() { source.Config() })
			time.Sleep(reading / 4)
		}
		begun := time.Now()
		source.Expiry()
		if waited := time.Since(begun); waited > 2*reading {
			t.Errorf("a health check has waited %v", waited)
		}
		handshakes.Wait()
		time.Sleep(reading) // for a reading that nobody waits for
		synctest.Wait()
		if n := strings.Count(log.String(), "cannot be read in time"); n > 0 {
			t.Errorf("the log says %d times that the files hang", n)
		}
	})
}
