package lockservice_test

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/testcluster"
)

// Nothing can stop the decoding of a request. It goes on when the caller has left.
func TestRequestWithTooManyFieldsIsRefused(t *testing.T) {
	d := openDesk(t, at(testcluster.New(t, 1), 0))
	entries := bytes.Repeat(field(7, string(field(1, "key"))), 10_000)
	for method, request := range map[string][]byte{"Acquire": entries, "GetLocks": field(1, string(entries))} {
		_, err := send(within(t), d, method, request)
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "fields") {
			t.Errorf("%s: got %v, want INVALID_ARGUMENT for its fields", method, err)
		}
	}
}
