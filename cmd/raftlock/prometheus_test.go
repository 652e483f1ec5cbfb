package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestLongAlertRules(t *testing.T) {
	testsize.LongOnly(t)
	out, err := exec.Command(needProgram(t, "promtool"), "test", "rules", "../../contrib/alerts_test.yml").CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// A real Prometheus scrapes a real cluster under load. Each query of the dashboard must
// return a number.
func TestLongDashboardQueries(t *testing.T) {
	testsize.LongOnly(t)
	prometheus, promtool := needProgram(t, "prometheus"), needProgram(t, "promtool")
	own := newPapers(t, "localhost")
	c := newWatchedCrew(t)
	// The certificates' metrics need a member with TLS. It is a cluster of its own.
	secure, secureHTTP := newCrew(t, 1, "--peer-cert", own.cert, "--peer-key", own.key, "--peer-ca", own.ca), testport.Reserve(t)
	secure.flags = append(secure.flags, "--listen-http", secureHTTP)
	secure.start("n1")
	api := startPrometheus(t, prometheus, c.http["n1"], c.http["n2"], c.http["n3"], secureHTTP)

	ctx, stop := context.WithTimeout(t.Context(), 5*patience)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for range 3 {
		load.Go(func() {
			for ctx.Err() == nil {
				_ = client.Do(ctx, c.locks, "busy", func(context.Context, int64) error { return nil }) // any outcome is load
			}
		})
	}
	queries := dashboardQueries(t)
	for _, query := range queries {
		eventually(t, "a number for "+query, func() bool { return hasNumber(t, api, query) })
	}
	t.Logf("%d queries", len(queries))

	lint := exec.Command(promtool, "check", "metrics")
	lint.Stdin = strings.NewReader(get(t, "http://"+c.http["n1"]+"/metrics"))
	if out, err := lint.CombinedOutput(); err != nil {
		t.Errorf("the names do not follow Prometheus' conventions: %v: %s", err, out)
	}
}

func dashboardQueries(t *testing.T) (queries []string) {
	text, err := os.ReadFile("../../contrib/dashboard.json")
	noError(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	noError(t, json.Unmarshal(text, &dashboard))
	variables := strings.NewReplacer("$job", "raftlock", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	if len(queries) != strings.Count(string(text), `"expr"`) {
		t.Fatalf("found only %d queries", len(queries))
	}
	return queries
}

// startPrometheus returns the address of a Prometheus that has loaded the alerts.
func startPrometheus(t *testing.T, program string, targets ...string) string {
	dir, addr := t.TempDir(), testport.Reserve(t)
	rules, err := filepath.Abs("../../contrib/alerts.yml")
	noError(t, err)
	config := fmt.Sprintf("{global: {scrape_interval: 1s}, rule_files: [%q], scrape_configs: [{job_name: raftlock, static_configs: [{targets: ['%s']}]}]}",
		rules, strings.Join(targets, "', '"))
	noError(t, os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600))
	process := exec.Command(program, "--config.file", filepath.Join(dir, "config.yml"), "--storage.tsdb.path", dir, "--web.listen-address", addr)
	log := &lines{}
	process.Stderr = log
	noError(t, process.Start())
	t.Cleanup(func() {
		_ = process.Process.Kill()
		_ = process.Wait()
		if t.Failed() {
			t.Log(log)
		}
	})
	eventually(t, "Prometheus is ready", func() bool { return strings.Contains(log.String(), "Server is ready") })
	return addr
}

func hasNumber(t *testing.T, api, query string) bool {
	t.Helper()
	var answer struct {
		Data struct{ Result []struct{ Value [2]any } }
	}
	noError(t, json.Unmarshal([]byte(get(t, "http://"+api+"/api/v1/query?query="+url.QueryEscape(query))), &answer))
	for _, series := range answer.Data.Result {
		if series.Value[1] != "NaN" {
			return true
		}
	}
	<-time.After(100 * time.Millisecond) // nothing changes until the next scrape
	return false
}

func get(t *testing.T, url string) string {
	t.Helper()
	answer, err := http.Get(url)
	noError(t, err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	noError(t, err)
	if answer.StatusCode != http.StatusOK {
		t.Fatalf("%s: status %d: %s", url, answer.StatusCode, text)
	}
	return string(text)
}
