// Package wrappers has the ways in which users wrap a client.
package wrappers

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
)

// Plain embeds its client, as most wrappers do.
type Plain struct{ client.Client }

// Opaque keeps its client in an unexported field, so only a call's context gets through it.
type Opaque struct{ hidden }

type hidden interface{ client.Client }

// Hide returns c behind an Opaque.
func Hide(c client.Client) client.Client { return Opaque{c} }

// Each runs a test in virtual time with the client of a member "web-1": directly, and behind each wrapper.
// log has the member's warnings. Each of them must name the process once.
func Each(t *testing.T, test func(t *testing.T, locks client.Client, log *testlog.Buffer)) {
	for i, name := range []string{"direct", "plain", "opaque"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := new(testlog.Buffer)
				logger := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
				node, err := raftlock.Open(raftlock.Config{Name: "web-1", Storage: raftlock.NewMemoryStorage(), Logger: logger})
				if err != nil {
					t.Fatal(err)
				}
				defer node.Close()
				<-node.Ready()
				c := node.Client()
				test(t, []client.Client{c, Plain{c}, Opaque{c}}[i], log)
				WantProcess(t, log, "web-1")
			})
		})
	}
}

// WantRecord fails the test unless one record of the log contains all parts.
func WantRecord(t *testing.T, log *testlog.Buffer, parts ...string) {
	t.Helper()
	for record := range strings.Lines(log.String()) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(record, part) }) {
			return
		}
	}
	t.Errorf("no record contains %q:\n%s", parts, log)
}

// WantProcess fails the test unless each record has exactly one attribute "process", with that name.
func WantProcess(t *testing.T, log *testlog.Buffer, name string) {
	t.Helper()
	for record := range strings.Lines(log.String()) {
		if strings.Count(record, " process=") != 1 || !slices.Contains(strings.Fields(record), "process="+name) {
			t.Errorf("want process=%s once in: %s", name, record)
		}
	}
}
