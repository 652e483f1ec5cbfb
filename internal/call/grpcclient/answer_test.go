package grpcclient

import (
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

func FuzzErrorDetail(f *testing.F) {
	f.Add(int32(pb.ErrorCode_LOCK_HELD), "held\x00", "unknown")
	f.Fuzz(func(t *testing.T, code int32, message, outcome string) {
		got := failureOfDetail(&pb.ErrorDetail{Code: pb.ErrorCode(code), Message: message, Details: map[string]string{"outcome": outcome}}, true)
		if strings.ContainsRune(got.Message, 0) || !got.Final && got.Outcome == failure.OutcomeRefused {
			t.Errorf("%+v", got)
		}
	})
}
