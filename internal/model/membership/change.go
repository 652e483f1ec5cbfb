package membership

import (
	"cmp"
	"fmt"
	"unicode/utf8"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
)

// ChangeKind says what a change of the members does. The values are part of the
// log format.
type ChangeKind uint8

const (
	Add     ChangeKind = 1 // makes a place for a new member
	Remove  ChangeKind = 2 // takes a place away, with who has it
	Replace ChangeKind = 3 // empties a place, for whoever comes next
	Bind    ChangeKind = 4 // gives an empty place to the member that came, a learner
	Promote ChangeKind = 5 // lets a learner vote
	Demote  ChangeKind = 6 // makes a voter a learner, before it goes
)

// Describe is a change in the words of the log.
func (c *Change) Describe() string {
	switch c.Kind {
	case Add:
		return "member added; start it if it is not running"
	case Remove:
		return "member removed"
	case Replace:
		return "member replaced; start it with an empty data directory"
	case Bind:
		return "member joined as a learner"
	case Demote:
		return "voter demoted before its removal"
	}
	return "learner promoted to voter"
}

// Change is one change of the members, as the log has it. It names the place by
// name and tenancy, and who is meant by the node id: a change that does not fit
// the members as they are then changes nothing.
type Change struct {
	Kind    ChangeKind
	Name    string
	Since   uint64 // the tenancy; 0 for Add
	Node    uint64 // who has the place, or comes to it; 0 for an empty one
	Address string // Add: where peers will reach the member
}

// changeFormat is the version of the bytes of a change, which stand in the log
// beside raft's own words for it, for ever. The rules are those of package codec: a
// format byte, then fields in order, one encoding of a value.
//
//	change = 1, { 1 kind, 2 name, 3 since, 4 node, 5 address }
const changeFormat command.Format = 1

// Encode returns the bytes of a change.
func (c *Change) Encode() []byte {
	b := []byte{byte(changeFormat)}
	b = codec.PutUint(b, 1, uint64(c.Kind))
	b = codec.PutText(b, 2, c.Name)
	b = codec.PutUint(b, 3, c.Since)
	b = codec.PutUint(b, 4, c.Node)
	return codec.PutText(b, 5, c.Address)
}

// DecodeChange reads what encode wrote.
func DecodeChange(b []byte) (Change, error) {
	f, err := codec.Open(b, uint8(changeFormat), "change", 0)
	if err != nil {
		return Change{}, err
	}
	var c Change
	for f.Next() {
		switch f.Num {
		case 1:
			c.Kind = ChangeKind(min(f.Uint(), 255))
		case 2:
			c.Name = string(f.Text())
		case 3:
			c.Since = f.Uint()
		case 4:
			c.Node = f.Uint()
		case 5:
			c.Address = string(f.Text())
		default:
			f.Unknown()
		}
	}
	if c.Kind > Demote {
		f.Fail(fmt.Errorf("%w: change of kind %d, this build knows kinds up to %d", codec.ErrUnknownFormat, c.Kind, Demote))
	}
	if f.Err == nil && (c.Kind == 0 || c.Name == "") {
		f.Malformed("no kind, or no name")
	}
	if f.Err != nil {
		return Change{}, f.Err
	}
	return c, nil
}

// Request is what a caller wants: a change of the members, or another leader. It
// names the goal and not the steps, so it is safe to repeat.
type Request struct {
	Change   Change
	Transfer string // the member that is to lead; then there is no change
	// Term, unless it is 0, ties a leader's own request to the term in which it was decided.
	// Such a request is never forwarded: the next leader may decide otherwise.
	Term uint64
}

// Wanted reports whether a member may ask the leader for this. The leader logs the name
// and the address, or quotes them in its answer. So a peer must not choose their size.
func (r *Request) Wanted() bool {
	c := &r.Change
	if BadName(cmp.Or(r.Transfer, c.Name)) != "" {
		return false
	}
	switch c.Kind {
	case Add:
		return c.Since == 0 && c.Node == 0 && c.Address != "" && len(c.Address) <= MaxAddressBytes && utf8.ValidString(c.Address)
	case Remove, Replace:
		return c.Since != 0 && c.Node == 0 && c.Address == ""
	case Bind:
		return c.Node != 0 && c.Address == ""
	}
	return r.Transfer != ""
}

// Vacates reports whether the request removes or replaces a member.
func (r *Request) Vacates() bool { return r.Change.Kind == Remove || r.Change.Kind == Replace }

// ConfChange is what a change means to raft, with the change itself aside.
func (c *Change) ConfChange() *raftpb.ConfChangeV2 {
	kind := raftpb.ConfChangeUpdateNode // which changes nothing there
	switch {
	case c.Kind == Bind, c.Kind == Demote:
		kind = raftpb.ConfChangeAddLearnerNode
	case c.Kind == Promote:
		kind = raftpb.ConfChangeAddNode
	case c.Node != 0 && (c.Kind == Remove || c.Kind == Replace):
		kind = raftpb.ConfChangeRemoveNode
	}
	return &raftpb.ConfChangeV2{
		Changes: []*raftpb.ConfChangeSingle{{Type: kind.Enum(), NodeId: new(c.Node)}},
		Context: c.Encode(),
	}
}

// ChangeIn reads the change that an entry of raft's makes.
func ChangeIn(e *raftpb.Entry) (Change, *raftpb.ConfChangeV2, error) {
	cc := new(raftpb.ConfChangeV2)
	if err := proto.Unmarshal(e.GetData(), cc); err != nil {
		return Change{}, nil, fmt.Errorf("%w: membership change: %w", codec.ErrMalformed, err)
	}
	c, err := DecodeChange(cc.GetContext())
	if err == nil && !proto.Equal(cc, c.ConfChange()) {
		err = fmt.Errorf("%w: membership change does not match its raft configuration change", codec.ErrMalformed)
	}
	return c, cc, err
}
