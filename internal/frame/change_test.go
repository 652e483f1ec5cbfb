package frame

import (
	"errors"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/codec"
	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/membership"
)

// Every hello names all members and their addresses. If they do not fit, no stream opens again.
func TestForwardedAddIsBoundedAsAddMember(t *testing.T) {
	for _, c := range []struct {
		name, address int
		want          error
	}{{64, 512, nil}, {65, 1, codec.ErrMalformed}, {1, 513, codec.ErrMalformed}, {1, 0, codec.ErrMalformed}} {
		add := membership.Change{Kind: membership.Add, Name: strings.Repeat("n", c.name), Address: strings.Repeat("a", c.address)}
		f := Frame{Forwards: []Forward{{Kind: Change, ID: 1, Change: &membership.Request{Change: add}}}}
		b, err := f.Encode(command.NewestFormat)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Decode(b, command.NewestFormat); !errors.Is(err, c.want) {
			t.Errorf("a name of %d bytes and an address of %d: %v, want %v", c.name, c.address, err, c.want)
		}
	}
}
