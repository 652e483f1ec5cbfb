package logname

import (
	"log/slog"
	"os"
	"strings"
	"testing"
)

func TestRecordIsNamedOnce(t *testing.T) {
	var out strings.Builder
	want := func(logger *slog.Logger, name string) {
		t.Helper()
		out.Reset()
		logger.Info("hello")
		if line := out.String(); !strings.HasSuffix(line, "msg=hello member=other process="+name+"\n") {
			t.Errorf("got %q, want one process=%s", line, name)
		}
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	inner := With(slog.New(slog.NewTextHandler(&out, nil)), "").With("member", "other")
	outer := With(inner, "")
	want(outer, host)
	Set(outer, "n1")
	want(outer, "n1")
	want(inner, "n1")

	second := With(outer, "")
	Set(second, "n2")
	want(second, "n2")
	want(outer, "n1")
}
