package arbiter

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
)

const recordAnnotation = "raftlock/record"

var leaseName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)

// Kubernetes returns a store that keeps the record in an annotation of the Lease with the given
// name, in the pod's namespace. It creates the Lease if that is missing, and keeps the labels and
// annotations of others. Kubernetes does not contact the API server. If the name is invalid, or the
// pod has no service account token, embed.Open and each method return an error that says so.
//
// The pod's service account needs a Role with this rule:
//
//	apiGroups: [coordination.k8s.io]
//	resources: [leases]
//	resourceNames: [NAME]
//	verbs: [get, create, update]
//
// If the service account's files are not mounted at the usual path, set the variable
// RAFTLOCK_SERVICE_ACCOUNT_DIR to their directory.
func Kubernetes(name string) Store {
	return &leaseStore{apiServer: newAPIServer(), name: strings.Clone(name)}
}

type leaseStore struct {
	*apiServer
	name string
}

// lease has the fields of a Lease that the store reads, and the whole object to write it back.
type lease struct {
	Metadata struct {
		UID, ResourceVersion string
		Annotations          map[string]string
	}
	Spec   struct{ HolderIdentity string }
	object map[string]any
}

// version is "" without a record. The hash tells versions apart that a restore of etcd has repeated.
func (l *lease) version() string {
	record := l.Metadata.Annotations[recordAnnotation]
	if record == "" {
		return ""
	}
	return fmt.Sprintf("%s/%s/%.8x", l.Metadata.UID, l.Metadata.ResourceVersion, sha256.Sum256([]byte(record)))
}

func (s *leaseStore) String() string {
	return "Lease " + strings.TrimPrefix(s.namespace+"/"+s.name, "/")
}

func (s *leaseStore) Describe() Description {
	return Description{Name: s.name, Invalid: s.validate(), Location: hash([]string{s.address, s.namespace, s.name})}
}

func (s *leaseStore) validate() error {
	if len(s.name) > 253 || !leaseName.MatchString(s.name) {
		return fmt.Errorf("arbiter: invalid name of a Lease %.64q: want up to 253 lower-case letters, digits, '-' and '.', with a letter or digit at each end", s.name)
	}
	return s.invalid
}

func (s *leaseStore) Load(ctx context.Context) ([]byte, string, error) {
	record, version, _, err := s.LoadFromPrimary(ctx)
	return record, version, err
}

// LoadFromPrimary reports one primary for ever, because etcd loses no write when its leader changes.
func (s *leaseStore) LoadFromPrimary(ctx context.Context) ([]byte, string, Primary, error) {
	l, err := s.get(ctx)
	if err != nil {
		return nil, "", Primary{}, err
	}
	from := Primary{ID: "lease"}
	if l.version() == "" {
		return nil, "", from, nil
	}
	return []byte(l.Metadata.Annotations[recordAnnotation]), l.version(), from, nil
}

// Swap writes with PUT even to create the Lease, because a Role with resourceNames cannot allow POST.
// The object carries the uid that was read. Without it, PUT would create a deleted Lease again.
func (s *leaseStore) Swap(ctx context.Context, version string, record []byte) error {
	l, err := s.get(ctx)
	if err != nil {
		return err
	}
	if l.version() != version {
		return fmt.Errorf("write %v: %w", s, ErrConflict)
	}
	child(child(l.object, "metadata"), "annotations")[recordAnnotation] = string(record)
	answer, err := s.call(ctx, http.MethodPut, s.path(), l.object)
	switch {
	case err != nil:
	case answer.code == http.StatusOK, answer.code == http.StatusCreated:
		_, err = parseLease(answer.body)
	case answer.code == http.StatusConflict,
		answer.code == http.StatusUnprocessableEntity && strings.Contains(answer.Message, "metadata.resourceVersion"): // somebody has created it
		err = ErrConflict
	default:
		err = s.refusal(answer)
	}
	if err != nil {
		return fmt.Errorf("write %v: %w", s, err)
	}
	return nil
}

// get returns the Lease, or a new one if it is missing.
func (s *leaseStore) get(ctx context.Context) (*lease, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	var l *lease
	answer, err := s.call(ctx, http.MethodGet, s.path(), nil)
	switch {
	case err != nil:
	case answer.code == http.StatusOK:
		l, err = parseLease(answer.body)
	case answer.code == http.StatusNotFound && answer.Details.Name == s.name: // any other 404 says nothing about the Lease
		l = &lease{object: map[string]any{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": map[string]any{"name": s.name}}}
	default:
		err = s.refusal(answer)
	}
	if err != nil {
		return nil, fmt.Errorf("read %v: %w", s, err)
	}
	if l.version() == "" && l.Spec.HolderIdentity != "" {
		return nil, fmt.Errorf("%v belongs to another program, and is held by %.100q: give the arbiter another name", s, l.Spec.HolderIdentity)
	}
	return l, nil
}

func (s *leaseStore) path() string {
	return "/apis/coordination.k8s.io/v1/namespaces/" + s.namespace + "/leases/" + s.name
}

func (s *leaseStore) refusal(a answer) error {
	cure := ""
	switch a.code {
	case http.StatusUnauthorized:
		cure = "the token is not accepted; check that the pod's ServiceAccount still exists, and replace the pod: "
	case http.StatusForbidden:
		cure = fmt.Sprintf("bind the pod's ServiceAccount to a Role that allows get, create and update on leases in coordination.k8s.io, with resourceNames [%s]: ", s.name)
	}
	return fmt.Errorf("%sthe API server answered %d %s: %.400q", cure, a.code, http.StatusText(a.code), a.Message)
}

func parseLease(body []byte) (*lease, error) {
	l := &lease{}
	if json.Unmarshal(body, l) != nil || json.Unmarshal(body, &l.object) != nil || l.Metadata.UID == "" || l.Metadata.ResourceVersion == "" {
		return nil, fmt.Errorf("the API server's answer is not a Lease: %.100q", body)
	}
	return l, nil
}

// child returns the JSON object under a key, and adds it if it is missing.
func child(parent map[string]any, key string) map[string]any {
	object, ok := parent[key].(map[string]any)
	if !ok {
		object = map[string]any{}
		parent[key] = object
	}
	return object
}
