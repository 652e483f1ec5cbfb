package access_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/access"
)

func TestEntryThatCannotMatchLoadsWithAWarning(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for text, want := range map[string]string{
		`{"CN=billing": {"lock": ["invoices/*"]}}`:                            "without CN=",
		`{"billing ": {"lock": ["invoices/*"]}}`:                              "a space",
		`{"billing": {"lock": ["invoices/* "]}}`:                              "a space",
		`{"*": {"lock": ["invoices/*"]}}`:                                     "not a pattern",
		"\uFEFF" + `{"billing": {"lock": ["invoices/*"]}, "*.shop.test": {}}`: "",
	} {
		policy, err := access.OpenPolicy(write(t, filepath.Join(t.TempDir(), "policy"), text))
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		policy.Watch(ended, slog.New(slog.NewTextHandler(&log, nil)), nil)
		if (policy.Warnings() == nil) != (want == "") || !strings.Contains(log.String(), want) {
			t.Errorf("%s: the warnings are %q, and the log is %s; want %q", text, policy.Warnings(), &log, want)
		}
		if rights, _ := policy.Authorize(ended, callBy("billing")); rights.Allow(access.Lock, "invoices/7") != (want == "") {
			t.Errorf("%s gives %+v", text, rights)
		}
	}
}

func TestErrorShowsTheRightForm(t *testing.T) {
	for text, want := range map[string]string{
		`{"a": {"lock": "x"}}`:                   `"lock" must be a list`,
		`{"a": {"limits": {"bytes": "64 MiB"}}}`: "67108864",
		`{"a": {"lock": ["x", ["y"]]}}`:          `"lock" must be a list`,
		`{"a": {"limits": 5}}`:                   `{"locks": 500}`,
		`{"a": {"administer": "yes"}}`:           "true or false",
		`{"a": ["x"]}`:                           `{"lock": [`,
		"\xff\xfe{\x00}\x00":                     "UTF-16",
	} {
		_, err := access.OpenPolicy(write(t, filepath.Join(t.TempDir(), "policy"), text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: the error is %v, want %q", text, err, want)
		}
	}
}
