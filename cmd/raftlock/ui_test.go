package main

import (
	"bufio"
	"io"
	"net/http"
	"path"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/embed"
)

// startUI runs the command until the test ends, and returns the address that it prints.
func startUI(t *testing.T, args ...string) string {
	t.Helper()
	var said strings.Builder
	printed, out := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		defer out.Close()
		ended <- run(t.Context(), append([]string{"ui", "--timeout=2m"}, args...), out, &said)
	}()
	t.Cleanup(func() {
		if code := <-ended; code != 0 {
			t.Errorf("exit code %d: %s", code, &said)
		}
	})
	line, err := bufio.NewReader(printed).ReadString('\n')
	noError(t, err)
	return strings.TrimSpace(line)
}

func TestUIIsReadOnlyAndNeedsItsKey(t *testing.T) {
	t.Parallel()
	file, text := newSecretFile(t)
	wrong, _ := newSecretFile(t)
	m, err := embed.Start(t.Context(), embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, Secret: text, ListenClient: "127.0.0.1:0"})
	noError(t, err)
	t.Cleanup(func() { _ = m.Close() })
	at := "--endpoints=" + m.ClientAddr()
	address, second := startUI(t, at, "--secret-file", file), startUI(t, at, "--secret-file", file)
	if !strings.HasPrefix(address, "http://127.0.0.1:") {
		t.Fatalf("the address is %s", address)
	}
	for _, c := range []struct{ method, url, says string }{
		{"GET", address + "?format=json", `"member":"n1"`},
		{"POST", address, "read-only"},
		{"GET", strings.Replace(address, path.Base(address), path.Base(second), 1), "the whole address"},
	} {
		eventually(t, c.says, func() bool {
			request, err := http.NewRequest(c.method, c.url, nil)
			noError(t, err)
			answer, err := http.DefaultClient.Do(request)
			noError(t, err)
			defer answer.Body.Close()
			body, err := io.ReadAll(answer.Body)
			return err == nil && strings.Contains(string(body), c.says)
		})
	}
	wantRun(t, 69, "same secret", "ui", at, "--secret-file", wrong)
	wantRun(t, 64, "--port", "ui", "--port=70000")
}
