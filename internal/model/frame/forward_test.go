package frame

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

// Every hello names all members and their addresses. If they do not fit, no stream opens again.
func TestForwardedAddIsBoundedAsAddMember(t *testing.T) {
	for _, c := range []struct {
		name, address int
		want          error
	}{{64, 512, nil}, {65, 1, codec.ErrMalformed}, {1, 513, codec.ErrMalformed}, {1, 0, codec.ErrMalformed}} {
		add := membership.Change{Kind: membership.Add, Name: strings.Repeat("n", c.name), Address: strings.Repeat("a", c.address)}
		if err := decodeForwarded(t, add); !errors.Is(err, c.want) {
			t.Errorf("a name of %d bytes and an address of %d: %v, want %v", c.name, c.address, err, c.want)
		}
	}
}

// The leader puts a change into its log as it comes. An entry that fits no frame stops all commits.
func TestOnlyAForwardedAddHasAnAddress(t *testing.T) {
	for _, c := range []membership.Change{
		{Kind: membership.Remove, Name: "n2", Since: 1},
		{Kind: membership.Replace, Name: "n2", Since: 1},
		{Kind: membership.Bind, Name: "n2", Since: 1, Node: 7},
	} {
		if err := decodeForwarded(t, c); err != nil {
			t.Errorf("kind %d without an address: %v", c.Kind, err)
		}
		c.Address = "a"
		if err := decodeForwarded(t, c); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("kind %d with an address: %v", c.Kind, err)
		}
	}
}

// gRPC sends no text that is not UTF-8. With such an address, no client could list the members.
func TestForwardedAddressMustBeUTF8(t *testing.T) {
	add := membership.Change{Kind: membership.Add, Name: "n4", Address: "host\xff:7101"}
	if err := decodeForwarded(t, add); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("got %v, want %v", err, codec.ErrMalformed)
	}
}

// decodeForwarded returns the error of a leader that gets a change from a follower.
func decodeForwarded(t *testing.T, c membership.Change) error {
	t.Helper()
	return decodeRequest(t, &membership.Request{Change: c})
}

func decodeRequest(t *testing.T, req *membership.Request) error {
	t.Helper()
	f := Frame{Forwards: []Forward{{Kind: Change, ID: 1, Change: req}}}
	b, err := f.Encode()
	if err != nil {
		t.Fatal(err)
	}
	_, err = Decode(b)
	return err
}

// The leader quotes an unknown name in its answer, which must fit a frame.
func TestForwardedNameIsBounded(t *testing.T) {
	long := strings.Repeat("n", 65)
	for _, req := range []membership.Request{
		{Transfer: long},
		{Change: membership.Change{Kind: membership.Remove, Name: long, Since: 1}},
		{Change: membership.Change{Kind: membership.Replace, Name: long, Since: 1}},
		{Change: membership.Change{Kind: membership.Bind, Name: long, Since: 1, Node: 7}},
	} {
		if err := decodeRequest(t, &req); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%+v: %v", req, err)
		}
	}
}

// Thousands of changes can be refused at once, each with a quoted address. A frame that is too
// large ends the stream. The follower then repeats them all, and other calls lose their answers.
func TestCutCountsChangesAndFailures(t *testing.T) {
	const fill = 2 << 20
	add := membership.Change{Kind: membership.Add, Name: "n4", Address: strings.Repeat("\x01", membership.MaxAddressBytes)}
	for name, m := range map[string]Forward{
		"change":  {Kind: Change, Change: &membership.Request{Change: add}},
		"message": {Kind: Failed, Failure: failure.RefusedChange(failure.ChangeExists, pb.ErrorCode_INVALID_ARGUMENT, "%q", add.Address)},
		"details": {Kind: Failed, Failure: &failure.Failure{Details: map[string]string{"value": strings.Repeat("v", 2000)}}},
	} {
		queue := Frame{Forwards: slices.Repeat([]Forward{m}, 16_384)}
		f := queue.Cut(fill)
		if b, err := f.Encode(); err != nil || len(b) > fill+4096 {
			t.Errorf("%s: a frame that was cut at %d bytes has %d: %v", name, fill, len(b), err)
		}
	}
}
