package main

import (
	"bufio"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// browser is a headless Chromium with one tab. It speaks the DevTools protocol over a
// pipe: JSON messages, each ended by a zero byte.
type browser struct {
	t        *testing.T
	commands *os.File
	pipe     *os.File
	answers  *bufio.Reader
	lastID   int
	session  string
	events   []string // that came between the answers
}

type object = map[string]any

// needProgram returns the path of a program, or skips the test.
func needProgram(t *testing.T, names ...string) string {
	t.Helper()
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skipf("%s is not installed", names[0])
	return ""
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newBrowser(t *testing.T, chromium string) *browser {
	t.Helper()
	profile, err := os.MkdirTemp("", "chromium") // not t.TempDir: helper processes write to it until they notice the end
	noError(t, err)
	args := []string{
		"--headless", "--remote-debugging-pipe", "--user-data-dir=" + profile, "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--hide-scrollbars",
		"--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	theirIn, commands, err := os.Pipe()
	noError(t, err)
	answers, theirOut, err := os.Pipe()
	noError(t, err)
	process := exec.Command(chromium, args...)
	process.ExtraFiles = []*os.File{theirIn, theirOut}
	noError(t, process.Start())
	noError(t, theirIn.Close())
	noError(t, theirOut.Close())
	t.Cleanup(func() {
		_ = commands.Close() // Chromium ends with its pipe
		limit := time.AfterFunc(10*time.Second, func() { _ = process.Process.Kill() })
		defer limit.Stop()
		_ = process.Wait()
		_ = answers.Close()
		_ = os.RemoveAll(profile)
	})
	b := &browser{t: t, commands: commands, pipe: answers, answers: bufio.NewReader(answers)}
	var tab struct{ TargetID, SessionID string }
	b.call("Target.createTarget", object{"url": "about:blank"}, &tab)
	b.call("Target.attachToTarget", object{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log", "Network"} {
		b.call(domain+".enable", object{}, nil)
	}
	return b
}

func (b *browser) call(method string, params object, result any) {
	b.t.Helper()
	b.lastID++
	command := object{"id": b.lastID, "method": method, "params": params}
	if b.session != "" {
		command["sessionId"] = b.session
	}
	text, err := json.Marshal(command)
	noError(b.t, err)
	_, err = b.commands.Write(append(text, 0))
	noError(b.t, err)
	noError(b.t, b.pipe.SetReadDeadline(time.Now().Add(patience)))
	for {
		text, err := b.answers.ReadBytes(0)
		noError(b.t, err)
		var answer struct {
			ID            int
			Result, Error json.RawMessage
		}
		noError(b.t, json.Unmarshal(text[:len(text)-1], &answer))
		switch {
		case answer.ID != b.lastID:
			b.events = append(b.events, string(text))
			continue
		case answer.Error != nil:
			b.t.Fatalf("%s: %s", method, answer.Error)
		case result != nil:
			noError(b.t, json.Unmarshal(answer.Result, result))
		}
		return
	}
}

// eval returns the value of a JavaScript expression, as a string.
func (b *browser) eval(expression string) string {
	b.t.Helper()
	var answer struct{ Result struct{ Value string } }
	b.call("Runtime.evaluate", object{"expression": "String(" + expression + ")", "returnByValue": true}, &answer)
	return answer.Result.Value
}

// text is what a person reads in an element, with single blanks.
func (b *browser) text(selector string) string {
	b.t.Helper()
	return strings.Join(strings.Fields(b.eval("document.querySelector('"+selector+"')?.innerText")), " ")
}

// await waits until an element shows a text, and returns how long that took.
func (b *browser) await(selector, want string) time.Duration {
	b.t.Helper()
	begun := time.Now()
	ticker := time.NewTicker(25 * time.Millisecond)
	defer ticker.Stop()
	for !strings.Contains(b.text(selector), want) {
		if <-ticker.C; time.Since(begun) > patience {
			b.t.Fatalf("%s does not show %q. The page is: %.2000s", selector, want, b.text("body"))
		}
	}
	return time.Since(begun)
}

func (b *browser) press(key string, code int, text string) {
	b.t.Helper()
	b.call("Input.dispatchKeyEvent", object{"type": "keyDown", "key": key, "windowsVirtualKeyCode": code, "text": text}, nil)
	b.call("Input.dispatchKeyEvent", object{"type": "keyUp", "key": key, "windowsVirtualKeyCode": code}, nil)
}

// emulate sets the size of the screen, and "light" or "dark".
func (b *browser) emulate(width, height int, scheme string) {
	b.t.Helper()
	b.call("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
	b.call("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

func (b *browser) screenshot(file string) {
	b.t.Helper()
	var picture struct{ Data []byte }
	b.call("Page.captureScreenshot", object{}, &picture)
	noError(b.t, os.WriteFile(file, picture.Data, 0o644))
}
