package deploy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// startThree starts the example service three times, with Join and a secret. logs ends when all have exited.
func startThree(ctx context.Context, t *testing.T) (instances []*exec.Cmd, apis []string, logs *bufio.Scanner) {
	program := filepath.Join(t.TempDir(), "service")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-w", "-o", program, "../../examples/service").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer write.Close()
	t.Cleanup(func() { _ = read.Close() })
	peers, text := []string{testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)}, secret.New()
	for _, peer := range peers {
		instance, api := exec.CommandContext(ctx, program), testport.Reserve(t)
		instance.Stderr, instance.Env = write, []string{
			"API_ADDR=" + api, "ADMIN_ADDR=127.0.0.1:0", "RAFTLOCK_DATA_DIR=" + t.TempDir(),
			"RAFTLOCK_JOIN=" + strings.Join(peers, ","), "RAFTLOCK_LISTEN_PEER=" + peer, "RAFTLOCK_SECRET=" + text,
			"RAFTLOCK_AUTO_INIT=true", "RAFTLOCK_INIT_PAUSE=1ms",
		}
		if err := instance.Start(); err != nil {
			t.Fatal(err)
		}
		instances, apis = append(instances, instance), append(apis, api)
	}
	return instances, apis, bufio.NewScanner(read)
}

// post bills a customer. It retries until the instance is up and has done it.
func post(ctx context.Context, address, customer string) error {
	for {
		answer, err := http.Post("http://"+address+"/bills/"+customer, "", nil)
		if err == nil {
			_ = answer.Body.Close() // it was only read
			if answer.StatusCode == http.StatusOK {
				return nil
			}
			err = errors.New(answer.Status)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("bill %s at %s: %w", customer, address, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Three instances bill one customer in turn. A request that runs during the shutdown is finished.
func TestThreeInstancesOfTheExampleService(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // the build counts, too
	defer cancel()
	instances, apis, logs := startThree(ctx, t)
	posted := make(chan error, 1)
	go func() {
		each := make(chan error, 3)
		for _, address := range apis {
			go func() { each <- post(ctx, address, "ada") }()
		}
		err := errors.Join(<-each, <-each, <-each, post(ctx, apis[0], "last"))
		posted <- errors.Join(err, instances[1].Process.Signal(syscall.SIGTERM), instances[2].Process.Signal(syscall.SIGTERM))
	}()

	var steps string
	for logs.Scan() {
		t.Log(logs.Text())
		if _, step, ok := strings.Cut(logs.Text(), "INFO billing "); ok {
			steps += strings.Fields(step)[0] + " "
		}
		if strings.Contains(logs.Text(), "billing begins customer=last") {
			_ = instances[0].Process.Signal(syscall.SIGTERM) // if it has ended, Wait says how
		}
	}
	if err := errors.Join(<-posted, instances[0].Wait(), instances[1].Wait(), instances[2].Wait()); err != nil {
		t.Error(err)
	}
	if steps != strings.Repeat("begins ends ", 4) {
		t.Errorf("the bills were not written in turn: %s", steps)
	}
}
