package frame

import (
	"errors"
	"math"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/codec"
)

// After the greatest term, raft campaigns in term 0 and panics. The term is on disk by then, so
// it does so after every restart. raft's log panics when it is asked for the greatest index.
func TestNumbersThatOverflowAreRefused(t *testing.T) {
	greatest := new(uint64(math.MaxUint64))
	for name, m := range map[string]*raftpb.Message{
		"term":   {Type: raftpb.MsgHeartbeat.Enum(), Term: greatest},
		"commit": {Type: raftpb.MsgPreVoteResp.Enum(), Term: new(uint64(3)), Reject: new(true), Commit: greatest},
		"index":  {Type: raftpb.MsgAppResp.Enum(), Term: new(uint64(3)), Index: greatest},
	} {
		m.From, m.To = new(uint64(1)), new(uint64(2))
		if err := CheckMessage(m, 1, 2); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("the %s of a message: %v", name, err)
		}
	}
	term, index := sampleOffer(), sampleOffer()
	term.Message.Term, index.Message.Snapshot.Metadata.Index = greatest, greatest
	for name, o := range map[string]Offer{"term": term, "index": index} {
		if err := o.Check(1, 2); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("the %s of an offer: %v", name, err)
		}
	}
}
