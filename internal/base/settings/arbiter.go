package settings

import (
	"errors"
	"strings"

	"github.com/raftlock/raftlock/arbiter"
)

// ParseArbiter returns the store that the setting "arbiter" names, or nil for "". The error does
// not repeat the text, which could be a database URL with a password.
func ParseArbiter(text string) (arbiter.Store, error) {
	if text == "" {
		return nil, nil
	}
	name, found := strings.CutPrefix(text, "kubernetes:")
	if !found || name == "" {
		return nil, errors.New("want kubernetes:NAME, where NAME is a Lease in the pod's namespace; for a SQL database or a bucket, set Config.Arbiter in Go")
	}
	return arbiter.Kubernetes(name), nil
}
