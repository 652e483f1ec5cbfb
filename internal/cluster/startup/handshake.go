package startup

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/raftlock/raftlock/internal/base/quote"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// Hello is the first thing each side of a stream says, in JSON. The dialer says
// it first; the answer is a hello too, or carries a refusal. Members that are
// not yet a cluster agree on one through nothing but hellos (see Bootstrap).
type Hello struct {
	// Protocol is frame.Protocol of its build. Entries is the newest format of log entries,
	// and of the commands and results in frames, that it reads. This build only announces it:
	// all peers of its protocol read what it writes.
	Protocol int `json:"protocol"`
	Entries  int `json:"entries"`

	// Identity says who the dialler is; its Members are those that it knows by
	// now. A member whose place waits for it has no incarnation there.
	storage.Identity
	// MembersAt is how far in the log Members reach: of two members that know
	// each other differently, the one whose number is greater is right.
	MembersAt uint64 `json:"members_at,string,omitempty"`
	// Left are the ids of the clusters that it has forgotten, oldest first. They stand for
	// Identity.Forgotten, which is not sent.
	Left []uint64 `json:"left,omitempty"`
	// told: Members are from a peer, not from the log, and may lack the empty places. It is not sent.
	told bool
	// Addresses are where the members are reached, told by who brings something, and
	// to one that is admitted or may not know them all.
	Addresses map[string]string `json:"addresses,omitempty"`

	Target        string   `json:"target"`  // whom the dialer means to reach
	Initial       []string `json:"initial"` // the names of its InitialCluster, or of Members
	ClientAddress string   `json:"client_address,omitempty"`
	// Frames: the dialer will send raft's messages on this stream; Calls: calls; Snapshot: a snapshot.
	// Otherwise it only asks.
	Frames   bool `json:"frames,omitempty"`
	Calls    bool `json:"calls,omitempty"`
	Snapshot bool `json:"snapshot,omitempty"`

	// WantsReport asks how the member is, and Report answers.
	WantsReport bool            `json:"wants_report,omitempty"`
	Report      json.RawMessage `json:"report,omitempty"`
	// Diagnostics is a message of package monitor, or the answer to it.
	Diagnostics json.RawMessage `json:"diagnostics,omitempty"`

	// Client is set if the dialer is no member, and in the answer to it. Such a hello has no name and no protocol.
	Client *ClientHello `json:"client,omitempty"`

	Refusal *Refusal `json:"refusal,omitempty"` // in an answer
}

// ClientHello is from an instance that runs as a client. It asks for ClientAddress.
type ClientHello struct {
	Name string `json:"name,omitempty"`
	// Missing are the members that it has never reached.
	Missing []string `json:"missing,omitempty"`
}

// Refusal says why a stream is not accepted.
type Refusal struct {
	// DiskLost: the one who is refused has another incarnation than the one
	// this cluster knows under its name.
	DiskLost bool `json:"disk_lost,omitempty"`
	// Removed: it was a member, and is none any more.
	Removed bool `json:"removed,omitempty"`
	// PlaceKept comes with Removed: its name has a place.
	PlaceKept bool `json:"place_kept,omitempty"`
	// PlaceUnknown comes with Removed: its name may have a place that the one who refuses
	// does not know.
	PlaceUnknown bool `json:"place_unknown,omitempty"`
	// Vacant: a place waits for it, and is not its own yet.
	Vacant bool `json:"vacant,omitempty"`
	// Unsure: no majority has confirmed DiskLost. A place may have been made for it
	// since, of which the one who refuses has not heard.
	Unsure bool `json:"unsure,omitempty"`
	// Voters comes with Unsure: how many members vote, as far as the one who refuses knows.
	// It is 0 if that is unknown.
	Voters int    `json:"voters,omitempty"`
	Text   string `json:"text"`
}

// These bound the work that a stranger's hello can cause. Hundreds can come at once.
const (
	maxHello      = 1 << 20 // bytes
	maxHelloParts = 2048    // each member takes fewer than 10
	maxHelloNames = 2048    // bytes of the names and the address that a refusal repeats
)

func (h *Hello) Encode() ([]byte, error) { return json.Marshal(h) }

func DecodeHello(b []byte) (Hello, error) {
	var h Hello
	if len(b) > maxHello {
		return h, fmt.Errorf("hello of %d bytes", len(b))
	}
	if !utf8.Valid(b) {
		return h, errors.New("decode hello: it is not UTF-8")
	}
	if parts := countParts(b); parts > maxHelloParts {
		return h, fmt.Errorf("hello of %d parts", parts)
	}
	if err := json.Unmarshal(b, &h); err != nil {
		return Hello{}, fmt.Errorf("decode hello: %w", err)
	}
	if size := len(h.Name) + len(h.ClusterName) + len(h.Target) + len(h.Addresses[h.Name]); size > maxHelloNames {
		return Hello{}, fmt.Errorf("hello with names of %d bytes", size)
	}
	return h, nil
}

// countParts returns about how many values a JSON text has.
func countParts(text []byte) (parts int) {
	inString := false
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			inString = !inString
		case ',', '[', '{':
			if !inString {
				parts++
			}
		}
	}
	return parts
}

// ErrRefused is in the error when a peer refuses this member, or this member a
// peer. It is tried again: a configuration may be mended while members run.
var ErrRefused = errors.New("refused")

// ErrTooEarly is in a refusal that is usual while a member starts or joins. Members hear of
// that one after the other. It adds no words to ErrRefused: the refusal itself says why.
var ErrTooEarly = fmt.Errorf("%w", ErrRefused)

func Refused(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

// verify compares a peer's hello with this member's. The error says who has a problem:
//
//   - ErrDiskLost, ErrRemoved: this member
//   - ErrPeerDiskLost, errPeerRemoved: the peer
//   - ErrVacant: the peer is expected, but not admitted yet
//   - ErrRefused: anything else
func (h *Hello) verify(theirs *Hello) error {
	if err := frame.CheckProtocol(theirs.Name, theirs.Protocol); err != nil {
		return Refused("%v", err)
	}
	switch {
	case theirs.ClusterName != h.ClusterName:
		return Refused("%s belongs to cluster %q, but this member to %q: check the peer addresses, and give all members the same cluster name", theirs.Name, theirs.ClusterName, h.ClusterName)
	case theirs.Target != h.Name:
		return Refused("%s tried to reach %q, but this is %q: check the peer addresses", theirs.Name, theirs.Target, h.Name)
	case theirs.Name == h.Name, h.Members == nil && !slices.Contains(h.Initial, theirs.Name):
		return h.Stranger(theirs)
	case theirs.Incarnation == 0: // no member has it, but every empty place
		return h.Stranger(theirs)
	}
	return h.verifyMembers(theirs)
}

func (h *Hello) Stranger(theirs *Hello) error {
	return Refused("%q is not another member of this cluster %v", theirs.Name, h.Initial)
}

// Unknown refuses a peer of whose place this member knows nothing.
func (h *Hello) Unknown(theirs *Hello) error {
	if theirs.Members == nil && h.told {
		return fmt.Errorf("%w: this member has not caught up, and does not know whether %q is a member", ErrTooEarly, theirs.Name)
	}
	return h.Stranger(theirs)
}

func (h *Hello) verifyMembers(theirs *Hello) error {
	if h.Members != nil && theirs.Members != nil && h.ClusterID != theirs.ClusterID {
		return h.verifyForeign(theirs)
	}
	us, them := h.verifyUs(theirs), h.verifyThem(theirs)
	// A removed peer must hear of its removal, even if it is also refused for not knowing this member.
	removalComesFirst := errors.Is(them, errPeerRemoved) && errors.Is(us, ErrRefused)
	switch {
	case us != nil && !removalComesFirst:
		return us
	case them != nil:
		return them
	}
	if h.Members == nil && theirs.Members == nil && !slices.Equal(h.Initial, theirs.Initial) {
		return Refused("%s was given the initial members %v, this member %v: give all members the same InitialCluster", theirs.Name, theirs.Initial, h.Initial)
	}
	if theirs.CarriesData() && (h.Members == nil || theirs.Members == nil) {
		return fmt.Errorf("%w: the cluster is not formed yet", ErrTooEarly)
	}
	return nil
}

// verifyForeign looks at a member of another cluster with the same name. Usually an address
// is wrong. Only isSplitFrom can show that one of the two is a second cluster.
func (h *Hello) verifyForeign(theirs *Hello) error {
	switch {
	case h.isSplitFrom(theirs):
		return fmt.Errorf("%w: %s belongs to a cluster %q (id %x) that has recorded a different data directory for member %q; this member has bootstrapped "+
			"a separate cluster (id %x); with all current members in InitialCluster, %s; if the two clusters are unrelated, "+
			"give them different cluster names", ErrSplit, theirs.Name, h.ClusterName, theirs.ClusterID, h.Name, h.ClusterID, diskLostRemedy(h.Name))
	case theirs.isSplitFrom(h):
		return fmt.Errorf("%w: member %q runs on a different data directory than this cluster has recorded, and has bootstrapped a separate cluster (id %x)",
			ErrPeerDiskLost, theirs.Name, theirs.ClusterID)
	}
	return Refused("%s belongs to another cluster %q (id %x) than this member (id %x): check the peer addresses and the data directories",
		theirs.Name, h.ClusterName, theirs.ClusterID, h.ClusterID)
}

// isSplitFrom reports whether h is a second cluster that was made by accident. That happens
// when a cluster of one has grown, and its first member starts alone on an empty disk.
// Then h has no other member, and other knows h's name with another disk.
func (h *Hello) isSplitFrom(other *Hello) bool {
	was, known := other.Members[h.Name]
	knowsAnotherDisk := known && was.Incarnation != h.Incarnation
	hasChangedMembers := other.MembersAt > snapshot.FirstIndex
	return h.isLoneFounder() && hasChangedMembers && knowsAnotherDisk
}

// isLoneFounder reports whether h has made its cluster, and is its only member that has come.
func (h *Hello) isLoneFounder() bool {
	for name, m := range h.Members {
		if name != h.Name && m.Incarnation != 0 {
			return false
		}
	}
	return h.Members != nil && !h.Joined
}

// verifyUs looks at what a peer knows of this member.
func (h *Hello) verifyUs(theirs *Hello) error {
	m, known := theirs.Members[h.Name]
	isNew, peerIsNew := h.Members == nil, theirs.Members == nil // new means without a cluster
	knowsThisDisk := known && m.Incarnation == h.Incarnation
	knownAtSameIndex := known && theirs.MembersAt == h.MembersAt // so neither has missed a replacement
	switch {
	case peerIsNew || knowsThisDisk:
		return nil
	case isNew && !known:
		return Refused("%s knows no member %q, only %v: add it there first", theirs.Name, h.Name, membership.Names(theirs.Members))
	case isNew && m.Incarnation == 0:
		return nil // it keeps a place for this member
	case isNew && !theirs.Started:
		return Refused("%s", anotherDirectory(h.Name))
	case isNew || knownAtSameIndex:
		return fmt.Errorf("%w: %s has recorded a different data directory for member %q; %s",
			membership.ErrDiskLost, theirs.Name, h.Name, diskLostRemedy(h.Name))
	case theirs.MembersAt > h.MembersAt:
		return fmt.Errorf("%w, says %s: %s", membership.ErrRemoved, theirs.Name, membership.RemovedRemedy)
	}
	return fmt.Errorf("%w: %s does not know this member yet", ErrTooEarly, theirs.Name)
}

// verifyThem looks at what this member knows of a peer.
func (h *Hello) verifyThem(theirs *Hello) error {
	m, known := h.Members[theirs.Name]
	isNew, peerIsNew := h.Members == nil, theirs.Members == nil // new means without a cluster
	knowsTheirDisk := known && m.Incarnation == theirs.Incarnation
	knownAtSameIndex := known && theirs.MembersAt == h.MembersAt // so neither has missed a replacement
	switch {
	case isNew || knowsTheirDisk:
		return nil
	case peerIsNew && !known:
		return h.Unknown(theirs)
	case peerIsNew && m.Incarnation == 0:
		return fmt.Errorf("%w: member %q has not joined yet", ErrVacant, theirs.Name)
	case peerIsNew && !h.Started:
		return Refused("%s", anotherDirectory(theirs.Name))
	case peerIsNew || knownAtSameIndex:
		return fmt.Errorf("%w: member %q runs on a different data directory than this cluster has recorded", ErrPeerDiskLost, theirs.Name)
	case h.MembersAt > theirs.MembersAt:
		return fmt.Errorf("%w: the member %q of this data directory was removed or replaced", errPeerRemoved, theirs.Name)
	}
	return fmt.Errorf("%w: this member does not know %s yet", ErrTooEarly, theirs.Name)
}

// In the error of verify: that the peer has lost its disk, that it was removed,
// that a place waits for it. In that of CheckAnswer: that a peer which may be behind says
// that this member has lost its disk.
var (
	ErrPeerDiskLost = errors.New("disk lost")
	errPeerRemoved  = errors.New("removed")
	ErrVacant       = errors.New("not admitted yet")
	errUnsure       = errors.New("the peer knows this member with another disk, but may be behind") // health shows only this
)

// ErrSplit is in the error of verify when this member has founded its cluster again
// and alone: see isSplitFrom.
var ErrSplit = fmt.Errorf("%w, but that of a second one", membership.ErrDiskLost)

// diskLostRemedy is what the operator of a member that lost its disk can do,
// whichever side finds out.
func diskLostRemedy(name string) string {
	return fmt.Sprintf("restore that directory, or call ReplaceMember(%q) on a running member "+
		"(%s) and restart this one with an empty data directory; "+
		"if the quorum is permanently lost, use raftlock recover instead (docs/guides/disasters.md)", name, quote.Command("member replace", "", name))
}

// anotherDirectory says of the first start that a disk was lost in it, see isVoid.
func anotherDirectory(name string) string {
	return fmt.Sprintf("the data directory of member %q changed during the bootstrap; the bootstrap restarts automatically "+
		"when all members are up; if it does not, more than half of the directories have changed: "+
		"empty all data directories if no member has ever served, or see docs/guides/disasters.md", name)
}

// Answer is the hello that answers theirs, and the error that its refusal says.
func (h Hello) Answer(theirs *Hello) (Hello, error) {
	h.Target, h.Frames, h.Calls, h.Snapshot = theirs.Name, theirs.Frames, theirs.Calls, theirs.Snapshot
	err := h.verify(theirs)
	if err != nil {
		h.Refusal = &Refusal{
			Text: err.Error(), DiskLost: errors.Is(err, ErrPeerDiskLost),
			Removed: errors.Is(err, errPeerRemoved), Vacant: errors.Is(err, ErrVacant),
		}
		_, hasPlace := h.Members[theirs.Name]
		h.Refusal.PlaceKept = h.Refusal.Removed && hasPlace
		h.Refusal.PlaceUnknown = h.Refusal.Removed && !hasPlace && h.told
	}
	return h, err
}

// For returns as much of an answer as the dialer may hear. The numbers of members are for
// members: a stranger only hears the refusal. A dialer with an incarnation that this member
// knows is no stranger. It needs the numbers to end its first start: see isServedBy and isVoid.
// For the same reason, a member in its first start hides nothing from the other names in its
// InitialCluster. Only of those does it know what their certificates must say. A doubted
// member is not Started either, but its Initial also has the names that were added.
func (h Hello) For(theirs *Hello) Hello {
	known := theirs.Incarnation != 0 && h.Members[theirs.Name].Incarnation == theirs.Incarnation
	firstStart := !h.Started && h.MembersAt <= snapshot.FirstIndex
	expected := firstStart && theirs.Name != h.Name && slices.Contains(h.Initial, theirs.Name)
	if h.Refusal != nil && !known && !expected {
		return Hello{Refusal: h.Refusal}
	}
	return h
}

// CheckAnswer turns an answer into the error that it means for the dialer.
func (h *Hello) CheckAnswer(answer *Hello, target string) error {
	switch r := answer.Refusal; {
	case r == nil:
	case r.Removed && r.PlaceUnknown:
		return fmt.Errorf("%w: by %s: %s; %s", membership.ErrPlaceUnknown, target, r.Text, membership.RemovedRemedy)
	case r.Removed:
		return fmt.Errorf("%w: by %s: %s; %s", membership.Removed(r.PlaceKept), target, r.Text, membership.RemovedRemedy)
	case r.DiskLost && r.Unsure:
		return fmt.Errorf("%w: by %s: %s, but cannot reach a quorum to confirm it; %s", errUnsure, target, r.Text, diskLostRemedy(h.Name))
	case r.DiskLost && h.isLoneFounder():
		return fmt.Errorf("%w: by %s: %s; %s", ErrSplit, target, r.Text, diskLostRemedy(h.Name))
	case r.DiskLost:
		return fmt.Errorf("%w: by %s: %s; %s", membership.ErrDiskLost, target, r.Text, diskLostRemedy(h.Name))
	case r.Vacant:
		return fmt.Errorf("%w, says %s: %s", ErrVacant, target, r.Text)
	default:
		return Refused("by %s: %s", target, strings.TrimPrefix(r.Text, ErrRefused.Error()+": "))
	}
	if answer.Name != target {
		return Refused("%q answers at the address of %q: check the peer addresses", answer.Name, target)
	}
	return h.verify(answer)
}

// Purpose is what a stream is opened for.
type Purpose uint8

const (
	Asks Purpose = iota
	SendsRaft
	SendsCalls
	SendsSnapshot
	AsksForReport
)

// CarriesData reports whether more comes on the stream than hellos: both sides must be
// members of a cluster then.
func (h *Hello) CarriesData() bool { return h.Frames || h.Calls || h.Snapshot }

// HandshakeTimeout bounds the exchange of hellos at the member that is dialed.
const HandshakeTimeout = 5 * time.Second

// GreetLimit bounds a dial and its hellos. If a name server is silent, a resolver asks the next
// one after 5 s. A much longer limit would delay the return after a network cut: TCP backs off.
const GreetLimit = 8 * time.Second
