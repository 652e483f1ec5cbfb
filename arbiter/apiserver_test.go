package arbiter_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

func TestKubernetesNeedsAPodWithAServiceAccount(t *testing.T) {
	for _, file := range []string{"token", "ca.crt", "namespace"} {
		api, _ := inPod(t)
		must(t, os.Remove(filepath.Join(api.Dir, file)))
		wantInvalid(t, arbiter.Kubernetes("billing"), "automountServiceAccountToken: true")
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	wantInvalid(t, arbiter.Kubernetes("billing"), "inside a pod")
}

func TestServiceAccountDirIsReadAsOtherVariablesAre(t *testing.T) {
	api, _ := inPod(t)
	for _, value := range []string{`"` + api.Dir + `"`, api.Dir + "\r", " '" + api.Dir + "'\r"} {
		t.Setenv("RAFTLOCK_SERVICE_ACCOUNT_DIR", value)
		must(t, arbiter.Describe(arbiter.Kubernetes("billing")).Invalid)
	}
	t.Setenv("RAFTLOCK_SERVICE_ACCOUNT_DIR", `"`+api.Dir)
	wantInvalid(t, arbiter.Kubernetes("billing"), "correct RAFTLOCK_SERVICE_ACCOUNT_DIR")
}

func TestTokenIsReadForEachCall(t *testing.T) {
	api, store := inPod(t)
	write(t, store, "first")
	api.RotateToken()
	write(t, store, "second")
	api.Mount("token", "expired")
	_, _, err := store.Load(t.Context())
	wantText(t, err, "the token is not accepted")
}

func TestServerIsVerifiedWithTheCurrentCA(t *testing.T) {
	api, store := inPod(t)
	write(t, store, "first")
	other, err := os.ReadFile(certtest.NewCA(t, "other").Files(t, certtest.Leaf{Name: "other"}).CA)
	must(t, err)
	for ca, want := range map[string]string{string(other): "unknown authority", "": "has no certificate"} {
		must(t, store.(io.Closer).Close())
		api.Mount("ca.crt", ca)
		_, _, err = store.Load(t.Context())
		wantText(t, err, want)
	}
}

func TestTokenFollowsNoRedirect(t *testing.T) {
	api, store := inPod(t)
	var requests atomic.Int32
	api.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		requests.Add(1)
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
		return true
	})
	_, _, err := store.Load(t.Context())
	wantText(t, err, "307")
	if requests.Load() != 1 {
		t.Errorf("the server has got %d requests", requests.Load())
	}
}

func TestSilentAPIServerEndsWithTheContext(t *testing.T) {
	api, store := inPod(t)
	ctx, cancel := context.WithCancel(t.Context())
	api.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		cancel()
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	})
	if _, _, err := store.Load(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Load returned %v", err)
	}
	api.Intercept(nil)
	write(t, store, "first")
}
