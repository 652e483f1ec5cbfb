package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

func TestMain(m *testing.M) {
	if os.Getenv("SERVICE") != "" { // an instance that the script has started
		main()
		return
	}
	os.Exit(m.Run())
}

// startThree runs three.sh on free ports, with this program as the service.
// Each instance also gets flags.
func startThree(ctx context.Context, t *testing.T, flags string) (shell *exec.Cmd, logs *bufio.Scanner, addresses map[string]string) {
	text, err := os.ReadFile("three.sh")
	self, err2 := os.Executable()
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	addresses = map[string]string{}
	script := regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(string(text), func(address string) string {
		addresses[address] = testport.Reserve(t)
		return addresses[address]
	})
	script = regexp.MustCompile(`go build .* -o`).ReplaceAllLiteralString(script, `ln -s "$SERVICE"`)
	script = strings.Replace(script, "-members ", flags+" -members ", 1)
	shell = exec.CommandContext(ctx, "sh", "-c", script)
	shell.Env, shell.SysProcAttr = append(os.Environ(), "SERVICE="+self), &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
	stderr, err := shell.StderrPipe()
	if err == nil {
		err = shell.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return shell, bufio.NewScanner(stderr), addresses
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
func TestThreeInstances(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	shell, logs, addresses := startThree(ctx, t, "")
	posted := make(chan error, 1)
	go func() {
		each := make(chan error, 3)
		for _, address := range []string{"127.0.0.1:8081", "127.0.0.1:8082", "127.0.0.1:8083"} {
			go func() { each <- post(ctx, addresses[address], "ada") }()
		}
		posted <- errors.Join(<-each, <-each, <-each, post(ctx, addresses["127.0.0.1:8081"], "last"))
	}()

	var steps string
	for logs.Scan() {
		t.Log(logs.Text())
		if _, step, ok := strings.Cut(logs.Text(), "INFO billing "); ok {
			steps += strings.Fields(step)[0] + " "
		}
		if strings.Contains(logs.Text(), "billing begins customer=last") {
			_ = shell.Process.Signal(syscall.SIGTERM) // if it has ended, Wait says how
		}
	}
	if err := errors.Join(shell.Wait(), <-posted); err != nil {
		t.Error(err)
	}
	if steps != strings.Repeat("begins ends ", 4) {
		t.Errorf("the bills were not written in turn: %s", steps)
	}
}

// With -cert, -key and -ca, the instances form a cluster, and both their ports speak TLS.
func TestThreeInstancesWithTLS(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	ca := certtest.NewCA(t, "test CA")
	files := ca.Files(t, certtest.Leaf{Name: "service"})
	shell, logs, addresses := startThree(ctx, t, fmt.Sprintf("-cert %q -key %q -ca %q", files.Cert, files.Key, files.CA))
	dialer := tls.Dialer{Config: ca.Mutual(t, "worker")}
	dialer.Config.NextProtos = []string{"h2"}
	checked := make(chan error, 1)
	go func() {
		var err error
		// An instance handles SIGTERM only once it has started, so ask all three.
		for _, address := range []string{"127.0.0.1:8081", "127.0.0.1:8082", "127.0.0.1:8083"} {
			err = errors.Join(err, post(ctx, addresses[address], "ada"))
		}
		for _, address := range []string{"127.0.0.1:7001", "127.0.0.1:7101"} {
			conn, failed := dialer.DialContext(ctx, "tcp", addresses[address])
			if failed != nil {
				err = errors.Join(err, fmt.Errorf("TLS at %s: %w", address, failed))
				continue
			}
			_ = conn.Close() // only the handshake matters
		}
		checked <- errors.Join(err, shell.Process.Signal(syscall.SIGTERM))
	}()

	for logs.Scan() {
		t.Log(logs.Text())
	}
	ended := shell.Wait()
	cancel() // if the instances did not start, post need not wait for them
	if err := errors.Join(ended, <-checked); err != nil {
		t.Error(err)
	}
}
