package http_test

import (
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// services take a new lock again and again. Their arguments are a certificate without its suffix, and a URL.
var services = map[string][]string{
	"python": {"python3", "-uBc", `
import sys, time
from raftlock import Client, TLSFiles
app, url = sys.argv[1:]
locks = Client([url], TLSFiles(ca=app + ".ca.pem", cert=app + ".pem", key=app + ".key"))
while True:
    with locks.lock(f"python/{time.time()}", ttl=600):
        print("tick")
    time.sleep(0.1)`},
	"node": {"node", "--input-type=module", "-e", `
import { setTimeout as sleep } from "node:timers/promises";
import { Client, TLSFiles } from "./raftlock.mjs";
const [app, url] = process.argv.slice(1);
const locks = new Client([url], new TLSFiles({ ca: app + ".ca.pem", cert: app + ".pem", key: app + ".key" }));
for (;; await sleep(100)) await locks.withLock("node/" + Date.now(), { ttlMs: 600e3 }, async () => console.log("tick"));`, "--"},
}

// awaitTicks waits until each program has done new work.
func awaitTicks(t *testing.T, when string, running map[string]*process) {
	t.Helper()
	before := map[string]int{}
	for name, p := range running {
		before[name] = strings.Count(p.output.String(), "tick\n")
	}
	for name, p := range running {
		until(t, name+" works "+when, func() bool { return strings.Count(p.output.String(), "tick\n") >= before[name]+2 })
	}
}

// rotateSecret follows "Rotate the secret" in the security guide while commands and clients run.
func rotateSecret(t *testing.T, program string) {
	dir, peer, api := t.TempDir(), testport.Reserve(t), testport.Reserve(t)
	own, app := filepath.Join(dir, "own.secret"), filepath.Join(dir, "app")
	raftlock := func(name string, args ...string) *process {
		return start(t, []string{program, name, "--endpoints", peer}, args...)
	}
	serve := func(secrets string) *process {
		return start(t, []string{program, "serve"}, "--secret-file", write(t, filepath.Join(dir, "member.secret"), secrets),
			"--data-dir", filepath.Join(dir, "data"), "--join", peer, "--listen-api", api)
	}
	distribute := func(secrets string) {
		start(t, []string{program, "cert"}, "app", "--dir", dir, "--secret-file", write(t, own, secrets)).await(t, "Wrote")
	}
	old, next := secret.New(), secret.New()
	distribute(old)
	member := serve(old)
	raftlock("init", "--secret-file", own, "--expect=1", "--pause=0s", "--timeout=1m")
	member.await(t, "ready name=")

	running := map[string]*process{}
	for name, service := range services {
		running[name] = start(t, service, app, "https://"+api)
	}
	if runtime.GOOS == "linux" {
		running["cron with the secret"] = raftlock("cron", "a", "@every 1s", "--secret-file", own, "--", "echo", "tick")
		running["cron with a certificate"] = raftlock("cron", "b", "@every 1s", "--cert", app+".pem", "--key", app+".key", "--ca", app+".ca.pem", "--", "echo", "tick")
		running["lock"] = raftlock("lock", "c", "--ttl=1h", "--secret-file", own, "--",
			"sh", "-c", `while [ -d "$0" ] && [ ! -e "$0/done" ]; do echo tick; sleep 0.1; done`, dir)
	}
	awaitTicks(t, "at the start", running)
	for _, step := range []struct{ name, instances, afterwards string }{
		{"Trust", old + "," + next, next + "," + old},
		{"Sign", next + "," + old, ""},
		{"Drop", next, next},
	} {
		member.kill()
		member = serve(step.instances)
		member.await(t, "ready name=")
		if step.afterwards != "" {
			distribute(step.afterwards)
		}
		awaitTicks(t, "after the step "+step.name, running)
	}
	if running["lock"] != nil { // only its release can free the lock within the TTL
		write(t, filepath.Join(dir, "done"), "")
		raftlock("lock", "c", "--secret-file", own, "--", "echo", "taken over").await(t, "taken over")
		delete(running, "lock")
	}
	write(t, app+".key", "damaged")
	for name := range services {
		running[name].await(t, "cannot reload")
	}
	awaitTicks(t, "with a damaged key file", running)
}
