package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/admission"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/testcluster"
)

const key = "3f2b8c1e-9d4a-4b7e-8a6f-0c5d2e1f7a9b"

// api is a cluster of three with a handler at each member.
type api struct {
	*testing.T
	cluster  *testcluster.Cluster
	handlers []*Handler
	spec     *jsonschema.Compiler
	shed     atomic.Int64 // by the handlers
}

// inCluster lets each caller do everything with locks, except for eve.
func inCluster(t *testing.T, test func(*api), opts ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		a := &api{T: t, cluster: testcluster.New(t, 3, opts...), spec: closedSpec(t)}
		gate := guard.NewGate(func(_ context.Context, call access.Call) (access.Rights, error) {
			if call.From == "eve" {
				return access.Rights{Identity: "eve", Limits: access.Limits{CallsPerSecond: 1}}, nil
			}
			return access.Rights{Identity: call.From, Lock: []string{"*"}, Look: []string{"*"}}, nil
		}, nil)
		for i := range 3 {
			node := a.cluster.Node(i)
			<-node.Ready()
			a.serve(lockservice.Config{Backend: nodebackend.BackendOf(node.Client()), Cluster: node.ClusterID, Leader: node.Leader, Gate: gate})
		}
		test(a)
	})
}

// serve adds a handler.
func (a *api) serve(cfg lockservice.Config) {
	a.handlers = append(a.handlers, &Handler{
		Service: lockservice.New(cfg),
		Gate:    admission.NewGate(clock.Clock{}, func() { a.shed.Add(1) }),
		Identify: func(_ http.ResponseWriter, r *http.Request) (guard.Call, error) {
			return guard.Call{Call: access.Call{From: cmp.Or(r.Header.Get("From"), "ada")}}, nil
		},
	})
}

type object = map[string]any

// start sends a request, which is a GET without a body. The function that it returns waits
// for the answer, and checks it against its status and the OpenAPI file.
func (a *api) start(ctx context.Context, member int, path, body string, headers ...string) func(status int) object {
	r, w := httptest.NewRequestWithContext(ctx, "POST", "/v1/"+path, strings.NewReader(body)), httptest.NewRecorder()
	if body == "" {
		r.Method = "GET"
	}
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.handlers[member].ServeHTTP(w, r)
	}()
	return func(status int) object {
		a.Helper()
		if <-done; w.Code != status {
			a.Fatalf("%s %.200s: got %d, want %d: %s", path, body, w.Code, status, w.Body)
		}
		escape := strings.NewReplacer("/", "~1").Replace
		operation := "paths/" + escape(r.URL.Path) + "/" + strings.ToLower(r.Method)
		response := fmt.Sprint(operation, "/responses/", status)
		switch {
		case status == http.StatusNotFound || status == http.StatusMethodNotAllowed:
			return a.conforms("components/schemas/Problem", w.Body.String())
		case status != http.StatusOK:
			_, response, _ = strings.Cut(a.schema(response).Ref.Location, "#/")
		case body != "":
			a.conforms(operation+"/requestBody/content/application~1json/schema", strings.TrimPrefix(body, "\uFEFF"))
		}
		return a.conforms(response+"/content/"+escape(w.Header().Get("Content-Type"))+"/schema", w.Body.String())
	}
}

func (a *api) want(status, member int, path, body string, headers ...string) object {
	a.Helper()
	return a.start(a.Context(), member, path, body, headers...)(status)
}

func (a *api) schema(pointer string) *jsonschema.Schema {
	return a.spec.MustCompile("openapi.json#/" + pointer)
}

func (a *api) conforms(pointer, body string) (value object) {
	a.Helper()
	if err := json.Unmarshal([]byte(body), &value); err != nil {
		a.Fatal(err)
	}
	if err := a.schema(pointer).Validate(value); err != nil {
		a.Fatalf("%s: %v", body, err)
	}
	return value
}

func (a *api) equal(what string, got, want any) {
	a.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		a.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (a *api) look(lock string) object {
	a.Helper()
	return a.want(200, 0, "locks?lock="+lock, "")["locks"].([]any)[0].(object)
}

func leaseOf(grant object) string { return fmt.Sprintf(`{"lease": %q}`, grant["lease"]) }

// closedSpec is the OpenAPI file without room for later fields, so it must name all present ones.
func closedSpec(t *testing.T) *jsonschema.Compiler {
	var spec object
	text, err := os.ReadFile("../../../docs/reference/openapi.json")
	if err := cmp.Or(err, json.Unmarshal(text, &spec)); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(text), `"default":`) {
		t.Error("generators take a field with a default for a required one")
	}
	for name, schema := range spec["components"].(object)["schemas"].(object) {
		if closed := schema.(object)["additionalProperties"] == false; closed != (name == "Acquire" || name == "Lease") {
			t.Errorf("%s: requests must forbid more fields, and answers must allow them", name)
		}
		schema.(object)["additionalProperties"] = false
	}
	compiler := jsonschema.NewCompiler()
	if err := compiler.AddResource("openapi.json", spec); err != nil {
		t.Fatal(err)
	}
	return compiler
}
