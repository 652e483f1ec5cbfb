package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testport"
	"github.com/raftlock/raftlock/testcluster"
)

func TestMain(m *testing.M) {
	if os.Getenv("MEMBERS") != "" { // an instance that a test has started
		main()
		return
	}
	os.Exit(m.Run())
}

// Three members are started at once, as the program's comment says, and one client. One
// of them writes the report.
func TestFourInstances(t *testing.T) {
	dir, members := t.TempDir(), "n1="+testport.Reserve(t)+",n2="+testport.Reserve(t)+",n3="+testport.Reserve(t)
	said := make(chan string, 4)
	var instances []*exec.Cmd
	for i := range 4 {
		instance := exec.CommandContext(t.Context(), os.Args[0], fmt.Sprintf("n%d", i+1))
		instance.Dir, instance.Env, instance.Stderr = dir, append(os.Environ(), "MEMBERS="+members), t.Output()
		out, err := instance.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := instance.Start(); err != nil {
			t.Fatal(err)
		}
		instances = append(instances, instance)
		go func() {
			line, _ := bufio.NewReader(out).ReadString('\n') // empty if it has failed
			said <- line
		}()
	}
	lines := <-said + <-said + <-said + <-said
	if strings.Count(lines, "this instance writes the report") != 1 || strings.Count(lines, "another instance has written") != 3 {
		t.Errorf("four instances say\n%s", lines)
	}
	for _, instance := range instances {
		_ = instance.Process.Signal(syscall.SIGTERM) // if it has ended, Wait says how
	}
	for _, instance := range instances {
		if err := instance.Wait(); err != nil {
			t.Errorf("%s: %v", instance.Args[1], err)
		}
	}
}

// The instance that writes the report is cut off halfway. Another one writes it in the
// same night, and no third one does.
func TestReportIsWrittenAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		first, written := cluster.Client(), 0
		failed := make(chan error, 1)
		go func() {
			failed <- nightly(t.Context(), first, time.Now(), func(ctx context.Context, _ int64) error {
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		synctest.Wait()
		first.Cut()
		for range 2 {
			err := nightly(t.Context(), cluster.Client(), time.Now(), func(context.Context, int64) error {
				written++
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := <-failed; err == nil || written != 1 {
			t.Errorf("the first instance ends with %v, the others have written %d reports", err, written)
		}
	})
}

// A report that is written late in the day does not suppress the next night's.
func TestLateReportSkipsNoNight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, written := testcluster.New(t, 1).Client(), 0
		write := func(context.Context, int64) error {
			written++
			return nil
		}
		for _, now := range []string{"2030-01-01 09:00", "2030-01-01 23:00", "2030-01-02 02:00"} {
			at, _ := time.Parse("2006-01-02 15:04", now) // they are valid
			if err := nightly(t.Context(), locks, at, write); err != nil {
				t.Fatal(err)
			}
		}
		if written != 2 {
			t.Errorf("%d reports in two nights", written)
		}
	})
}
