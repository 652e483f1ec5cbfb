package arbiter_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/internal/testutil/kubetest"
)

func inPod(t *testing.T) (*kubetest.Server, arbiter.Store) {
	api := kubetest.Start(t, "billing")
	api.Setenv()
	store := arbiter.Kubernetes("billing")
	t.Cleanup(func() { must(t, store.(io.Closer).Close()) })
	return api, store
}

// write replaces the record, and returns its new version.
func write(t *testing.T, store arbiter.Store, record string) string {
	t.Helper()
	_, version, err := store.Load(t.Context())
	must(t, err)
	must(t, store.Swap(t.Context(), version, []byte(record)))
	_, version, err = store.Load(t.Context())
	must(t, err)
	return version
}

func answerWith(method string, code int, body string) func(http.ResponseWriter, *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != method {
			return false
		}
		w.WriteHeader(code)
		_, _ = io.WriteString(w, body)
		return true
	}
}

func TestKubernetesConforms(t *testing.T) {
	arbitertest.Run(t, func(t *testing.T) arbitertest.Record {
		api, _ := inPod(t)
		return arbitertest.Record{
			Open:   func() arbiter.Store { return arbiter.Kubernetes("billing") },
			Delete: func() error { api.SetLease("null"); return nil },
		}
	})
}

func TestLeaseHasOnePrimary(t *testing.T) {
	_, store := inPod(t)
	if _, _, from, err := store.(arbiter.PrimaryStore).LoadFromPrimary(t.Context()); err != nil || from.ID != "lease" {
		t.Errorf("the primary is %+v: %v", from, err)
	}
}

func TestKubernetesNamesItsLease(t *testing.T) {
	if _, store := inPod(t); fmt.Sprint(store) != "Lease shop/billing" {
		t.Errorf("the name is %v", store)
	}
}

// Only with a location does a restarted instance adopt its log.
func TestLocationOfALeaseNamesServerNamespaceAndName(t *testing.T) {
	location := func(name string) string { return arbiter.Describe(arbiter.Kubernetes(name)).Location }
	api, _ := inPod(t)
	first := location("billing")
	if api.RotateToken(); first == "" || location("billing") != first {
		t.Errorf("the location was %q, and is %q after a restart", first, location("billing"))
	}
	otherName := location("orders")
	api.Mount("namespace", "staging")
	otherNamespace := location("billing")
	inPod(t)
	if first == otherName || first == otherNamespace || first == location("billing") {
		t.Error("two Leases have the same location")
	}
}

func TestKubernetesRefusesBadNames(t *testing.T) {
	inPod(t)
	for _, name := range []string{"", "Billing", "a/b", "../secrets/x", "a?watch=1", "-a", "a.", "a..b", "a\n", strings.Repeat("n", 254)} {
		wantInvalid(t, arbiter.Kubernetes(name), "invalid name of a Lease")
	}
	must(t, arbiter.Describe(arbiter.Kubernetes("a-1.b")).Invalid)
}

func TestEmptyLeaseIsNoRecordAndKeepsWhatOthersWrote(t *testing.T) {
	api, store := inPod(t)
	api.SetLease(`{"metadata": {"name": "billing", "uid": "u", "resourceVersion": "70", "labels": {"team": "pay"},
		"annotations": {"owner": "helm"}, "ownerReferences": [{"name": "app"}]}, "spec": {"leaseDurationSeconds": 2000000000}}`)
	if record, version, err := store.Load(t.Context()); record != nil || version != "" || err != nil {
		t.Fatalf("Load = %q, %q, %v", record, version, err)
	}
	write(t, store, "first")
	write(t, store, "second")
	for _, part := range []string{`"team":"pay"`, `"owner":"helm"`, `[{"name":"app"}]`, `"leaseDurationSeconds":2000000000`, `"raftlock/record":"second"`} {
		if !strings.Contains(api.Lease(), part) {
			t.Errorf("the Lease lacks %s: %s", part, api.Lease())
		}
	}
}

func TestLeaseOfAnotherProgramIsLeftAlone(t *testing.T) {
	api, store := inPod(t)
	api.SetLease(`{"metadata": {"name": "billing", "uid": "u", "resourceVersion": "70"}, "spec": {"holderIdentity": "operator-1"}}`)
	_, _, err := store.Load(t.Context())
	wantText(t, err, `belongs to another program, and is held by "operator-1"`)
	wantText(t, store.Swap(t.Context(), "", []byte("first")), "give the arbiter another name")
}

func TestChangeDuringSwapIsAConflict(t *testing.T) {
	const other = `{"metadata": {"name": "billing", "uid": "other", "resourceVersion": "1"}}`
	for _, c := range []struct {
		name, becomes string
		exists        bool
	}{{"deleted", "null", true}, {"deleted and created", other, true}, {"created", other, false}} {
		t.Run(c.name, func(t *testing.T) {
			api, store := inPod(t)
			version := ""
			if c.exists {
				version = write(t, store, "first")
			}
			api.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodPut {
					api.SetLease(c.becomes)
				}
				return false
			})
			if err := store.Swap(t.Context(), version, []byte("second")); !errors.Is(err, arbiter.ErrConflict) || strings.Contains(api.Lease(), "second") {
				t.Errorf("Swap returned %v, and the Lease is %s", err, api.Lease())
			}
		})
	}
}

// After a restore of etcd, another record can get a resourceVersion that was in use before.
func TestRepeatedResourceVersionIsAnotherVersion(t *testing.T) {
	api, store := inPod(t)
	version := write(t, store, "first")
	api.SetLease(strings.Replace(api.Lease(), "first", "other", 1))
	if err := store.Swap(t.Context(), version, []byte("second")); !errors.Is(err, arbiter.ErrConflict) {
		t.Errorf("Swap returned %v", err)
	}
}

func TestOddAnswersAreNeitherAMissingRecordNorAConflictNorASuccess(t *testing.T) {
	for _, c := range []struct {
		method     string
		code       int
		body, want string
	}{
		{"GET", 404, "404 page not found", "404 Not Found"},
		{"GET", 404, `{"kind": "Status", "message": "no such resource", "details": {}}`, "no such resource"},
		{"GET", 200, "<html>", "not a Lease"},
		{"GET", 200, "null", "not a Lease"},
		{"GET", 200, strings.Repeat(" ", 3<<20), "too large"},
		{"GET", 500, `{"message": "etcd\nis down"}`, `"etcd\nis down"`},
		{"PUT", 200, "{}", "not a Lease"},
		{"PUT", 403, `{"message": "cannot create"}`, "allows get, create and update"},
		{"PUT", 422, `{"message": "metadata.annotations: Too long"}`, "Too long"},
		{"PUT", 504, "", "504 Gateway Timeout"},
	} {
		api, store := inPod(t)
		api.Intercept(answerWith(c.method, c.code, c.body))
		err := store.Swap(t.Context(), "", []byte("first"))
		if c.method == "GET" {
			_, _, err = store.Load(t.Context())
		}
		wantText(t, err, c.want)
		wantText(t, err, "Lease shop/billing")
		if errors.Is(err, arbiter.ErrConflict) {
			t.Errorf("%s with the answer %d is a conflict", c.method, c.code)
		}
	}
}

func TestMissingRoleIsExplained(t *testing.T) {
	inPod(t)
	store := arbiter.Kubernetes("orders")
	defer store.(io.Closer).Close()
	_, _, err := store.Load(t.Context())
	wantText(t, err, "a Role that allows get, create and update on leases in coordination.k8s.io, with resourceNames [orders]")
}
