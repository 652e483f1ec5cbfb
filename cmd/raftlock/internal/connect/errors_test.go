package connect

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/testcluster"
)

func TestReasonHasNoTextOfGRPC(t *testing.T) {
	for text, want := range map[string]string{
		`e:1: connection error: desc = "transport: authentication handshake failed: x509: \"a\" is unknown"; more`: `e:1: authentication handshake failed: x509: "a" is unknown; more`,
		`connection error: desc = "error reading server preface: http2: frame too large"`:                          "error reading server preface: http2: frame too large",
		"e:1: rpc error: code = Internal desc = it has failed":                                                     "e:1: it has failed",
	} {
		if got := Reason(errors.New(text)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestHangUpGetsAdviceWhoeverNoticesIt(t *testing.T) {
	for _, text := range []string{
		`connection error: desc = "error reading server preface: EOF"`,
		"write tcp 127.0.0.1:50000->127.0.0.1:7001: write: broken pipe",
		`connection error: desc = "error reading server preface: read tcp 127.0.0.1:50000->127.0.0.1:7001: read: connection reset by peer"`,
		`connection error: desc = "error reading server preface: read tcp 127.0.0.1:50000->127.0.0.1:7001: wsarecv: An existing connection was forcibly closed by the remote host."`,
		"write tcp 127.0.0.1:50000->127.0.0.1:7001: wsasend: Connection reset by peer.",
	} {
		if got := Reason(errors.New(text)); !strings.Contains(got, "if it uses TLS, give --ca") {
			t.Errorf("%q becomes %q", text, got)
		}
	}
}

func TestTimeoutOnWindowsIsNoHangUp(t *testing.T) {
	const text = "write tcp 127.0.0.1:50000->127.0.0.1:7001: wsasend: A connection attempt failed because the connected party did not properly respond."
	if got := Reason(errors.New(text)); got != text {
		t.Errorf("it becomes %q", got)
	}
}

func TestExplainNamesThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{})
		d.Start("")
		if err := d.InitExpect(time.Hour, 1); err != nil {
			t.Fatal(err)
		}
		_, err := d.Dial().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "c"})
		e, ok := errors.AsType[*exit.Error](Explain(err))
		if !ok || e.Code != exit.NoCluster || !strings.Contains(e.Error(), "grants nothing for another") || strings.Contains(e.Error(), "reached") {
			t.Errorf("it says %v", Explain(err))
		}
	})
}

func TestExplainBeforeInitDoesNotBlameTheEndpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{})
		d.Start("")
		_, err := d.Dial().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "c"})
		e, ok := errors.AsType[*exit.Error](Explain(err))
		if !ok || e.Code != exit.NoCluster || !strings.HasPrefix(e.Error(), "the cluster is not serving: ") ||
			!strings.Contains(e.Error(), "raftlock init") || strings.Contains(e.Error(), "--endpoints") {
			t.Errorf("it says %v", Explain(err))
		}
	})
}

func TestExplainNamesALostQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, 3)
		locks := d.Dial()
		d.Kill(d.Settle()[1:]...)
		time.Sleep(time.Minute)
		_, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "c"})
		e, ok := errors.AsType[*exit.Error](Explain(err))
		if !ok || e.Code != exit.NoCluster || !strings.Contains(e.Error(), "quorum") || strings.Contains(e.Error(), "--endpoints") {
			t.Errorf("it says %v", Explain(err))
		}
	})
}

func TestExplainBlamesTheEndpointsOnlyIfNoneAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.DeployWithArbiter(t, 3)
		locks, voters := d.Dial(), d.Settle()
		explain := func() string {
			_, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "c"})
			return Explain(err).Error()
		}
		d.Kill(voters...)
		if said := explain(); !strings.Contains(said, "--endpoints") {
			t.Errorf("without an instance, it says %s", said)
		}
		d.Arbiter().Down()
		d.Start("")
		for _, want := range []string{"cannot use the arbiter", "takes over in"} {
			time.Sleep(15 * time.Second)
			if said := explain(); !strings.HasPrefix(said, "the cluster is not serving: ") || !strings.Contains(said, want) || strings.Contains(said, "--endpoints") {
				t.Errorf("it says %s, want %q", said, want)
			}
			d.Arbiter().Heal()
		}
	})
}
