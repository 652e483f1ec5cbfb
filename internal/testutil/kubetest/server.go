// Package kubetest imitates the Leases of a Kubernetes API server, for a service account whose Role
// names one Lease. Its answers are those of Kubernetes 1.34.
package kubetest

import (
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// Namespace is that of the service account.
const Namespace = "shop"

// A Server listens on the loopback interface until the test ends.
type Server struct {
	// Dir has the files of the service account.
	Dir string

	t        testing.TB
	name     string
	address  string
	mu       sync.Mutex
	token    string
	lease    map[string]any
	revision int
	hook     func(http.ResponseWriter, *http.Request) bool
}

// Start returns a server that allows get, create and update for the Lease with the given name.
func Start(t testing.TB, name string) *Server {
	s := &Server{Dir: t.TempDir(), t: t, name: name}
	web := httptest.NewUnstartedServer(http.HandlerFunc(s.serve))
	web.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError) // clients end in the middle of a handshake
	web.StartTLS()
	t.Cleanup(web.Close)
	s.address = web.Listener.Addr().String()
	s.Mount("ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})))
	s.Mount("namespace", Namespace)
	s.RotateToken()
	return s
}

// Env returns the variables that lead a process to the server, as NAME=value.
func (s *Server) Env() []string {
	host, port, _ := net.SplitHostPort(s.address)
	return []string{"KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port, "RAFTLOCK_SERVICE_ACCOUNT_DIR=" + s.Dir}
}

// Setenv sets the variables of Env until the test ends.
func (s *Server) Setenv() {
	for _, entry := range s.Env() {
		name, value, _ := strings.Cut(entry, "=")
		s.t.Setenv(name, value)
	}
}

// Mount writes a file of the service account.
func (s *Server) Mount(name, text string) {
	if err := os.WriteFile(filepath.Join(s.Dir, name), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// RotateToken mounts a new token, and refuses the old one from then on.
func (s *Server) RotateToken() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.token = rand.Text()
	s.Mount("token", s.token)
}

// Intercept calls hook before each request. If it returns true, it has answered the request.
func (s *Server) Intercept(hook func(http.ResponseWriter, *http.Request) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hook = hook
}

// Lease returns the Lease as JSON, which is "null" if it is missing.
func (s *Server) Lease() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	text, _ := json.Marshal(s.lease)
	return string(text)
}

// SetLease stores JSON as the Lease, with the uid and version that it has. "null" deletes the Lease.
func (s *Server) SetLease(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lease = nil
	if err := json.Unmarshal([]byte(text), &s.lease); err != nil {
		s.t.Error(err)
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	hook := s.hook
	s.mu.Unlock()
	if hook != nil && hook(w, r) {
		return
	}
	var sent map[string]any
	_ = json.NewDecoder(r.Body).Decode(&sent) // put refuses what is missing
	s.mu.Lock()
	code, refusal := s.answer(r, sent)
	body, _ := json.Marshal(s.lease)
	s.mu.Unlock()
	if refusal != "" {
		body, _ = json.Marshal(map[string]any{"kind": "Status", "code": code, "message": refusal, "details": map[string]string{"name": s.name, "kind": "leases"}})
	}
	w.WriteHeader(code)
	_, _ = w.Write(body)
}

func (s *Server) answer(r *http.Request, sent map[string]any) (code int, refusal string) {
	switch {
	case r.Header.Get("Authorization") != "Bearer "+s.token:
		return http.StatusUnauthorized, "Unauthorized"
	case r.URL.RequestURI() != "/apis/coordination.k8s.io/v1/namespaces/"+Namespace+"/leases/"+s.name, r.Method != http.MethodGet && r.Method != http.MethodPut:
		return http.StatusForbidden, fmt.Sprintf("%s %s is forbidden", r.Method, r.URL)
	case r.Method == http.MethodPut:
		return s.put(sent)
	case s.lease == nil:
		return http.StatusNotFound, "not found"
	}
	return http.StatusOK, ""
}

func (s *Server) put(sent map[string]any) (code int, refusal string) {
	meta, _ := sent["metadata"].(map[string]any)
	stored, _ := s.lease["metadata"].(map[string]any)
	switch {
	case meta["name"] != s.name:
		return http.StatusBadRequest, "the name of the object does not match the URL"
	case meta["uid"] != nil && meta["uid"] != stored["uid"]:
		return http.StatusConflict, "the uid differs"
	case s.lease == nil:
		code, meta["uid"] = http.StatusCreated, rand.Text()
	case meta["resourceVersion"] == nil:
		return http.StatusUnprocessableEntity, "metadata.resourceVersion: must be specified for an update"
	case meta["resourceVersion"] != stored["resourceVersion"]:
		return http.StatusConflict, "the object has been modified"
	case reflect.DeepEqual(sent, s.lease):
		return http.StatusOK, ""
	default:
		code, meta["uid"] = http.StatusOK, stored["uid"]
	}
	s.revision++
	s.lease, meta["resourceVersion"] = sent, strconv.Itoa(s.revision)
	return code, ""
}
