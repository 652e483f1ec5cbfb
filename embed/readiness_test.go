package embed_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func askProbe(handler http.Handler) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	handler.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/", nil))
	return answer
}

func wantReadiness(t *testing.T, when string, m *embed.Member, want int) {
	t.Helper()
	for range 2 { // a probe must not change the next answer
		if got := askProbe(m.ReadinessHandler()); got.Code != want {
			t.Errorf("%s, %s answers %d %q, want %d", when, m.Name(), got.Code, got.Body, want)
		}
	}
}

func awaitProbe(t *testing.T, handler http.Handler, want int) {
	t.Helper()
	eventually(t, "the probe answers "+http.StatusText(want), func() bool { return askProbe(handler).Code == want })
}

// newProbedSite has three instances with Join that keep their votes when they close.
func newProbedSite(t *testing.T) *site {
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = func(cfg *embed.Config) {
		joining(s, text)(cfg)
		cfg.LeaveTimeout, cfg.VoterGrace = 1, time.Hour
	}
	return s
}

func TestReadinessOutlastsTheQuorum(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	for mode, s := range map[string]*site{"join": newProbedSite(t), "fixed": newSite(t, names(3)...)} {
		m := s.open("n1")
		wantReadiness(t, mode+": before the bootstrap", m, http.StatusServiceUnavailable)
		others := s.start("n2", "n3")
		awaitProbe(t, m.ReadinessHandler(), http.StatusOK)

		closeAll(t, others)
		awaitProbe(t, m.HealthHandler(), http.StatusServiceUnavailable)
		wantReadiness(t, mode+": without a quorum", m, http.StatusOK)

		wantError(t, "close", m.Close(), nil)
		wantReadiness(t, mode+": after Close", m, http.StatusServiceUnavailable)
		wantReadiness(t, mode+": after a restart without a quorum", s.open("n1"), http.StatusServiceUnavailable)
	}
}

func TestReadinessAlwaysSaysReady(t *testing.T) {
	t.Parallel()
	probe := newSite(t, "n1").start("n1")["n1"].ReadinessHandler()
	var first *httptest.ResponseRecorder
	eventually(t, "the member is ready", func() bool { first = askProbe(probe); return first.Code == http.StatusOK })
	if got := first.Body.String() + askProbe(probe).Body.String(); got != "ready\nready\n" {
		t.Errorf("the first two answers are %q", got)
	}
}

// Member.Ready is not enough: the rollout would go on to stop a second voter.
func TestReadinessHoldsARolloutBackWhileAVoterIsDown(t *testing.T) {
	t.Parallel()
	s := newProbedSite(t)
	members := s.start(names(3)...)
	for _, m := range members {
		awaitProbe(t, m.ReadinessHandler(), http.StatusOK)
	}
	closeAll(t, members)
	s.start("n1", "n2") // they do not know why n3 is missing

	s.move("n4")
	added := s.start("n4")["n4"]
	eventually(t, "the probe names the voter", func() bool {
		return strings.Contains(askProbe(added.ReadinessHandler()).Body.String(), "n3")
	})
	wantReadiness(t, "while a voter is down", added, http.StatusServiceUnavailable)
	s.start("n3")
	awaitProbe(t, added.ReadinessHandler(), http.StatusOK)
}

func TestReadinessEndsWithTheMember(t *testing.T) {
	t.Parallel()
	m := newSite(t, "n1").start("n1")["n1"]
	awaitProbe(t, m.ReadinessHandler(), http.StatusOK)
	wantError(t, "end the node", m.Node().Close(), nil)
	awaitDone(t, m)
	wantReadiness(t, "after its node has ended", m, http.StatusServiceUnavailable)
}

func TestOnlyHealthFailsWhileAllLocksPause(t *testing.T) {
	t.Parallel()
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = func(cfg *embed.Config) {
		joining(s, text)(cfg)
		cfg.InitPause, cfg.LeaveTimeout = time.Hour, 1
	}
	m := s.start(names(3)...)["n1"]
	awaitProbe(t, m.ReadinessHandler(), http.StatusOK)
	awaitProbe(t, m.ServingHandler(), http.StatusOK)
	eventually(t, "the health check tells of the pause", func() bool {
		health := askProbe(m.HealthHandler())
		return health.Code == http.StatusServiceUnavailable && strings.Contains(health.Body.String(), "grants nothing for another")
	})
	if view := viewAt(t, m, nil); !strings.HasPrefix(view.Summary, "All locks pause for another") {
		t.Errorf("the page says %q", view.Summary)
	}
}
