package contacts

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/join/census"
)

// A leader reads its book only now and then, and a quick restart fits between two readings.
func TestOnlyARestartWithoutAShutdownIsALoss(t *testing.T) {
	var book Book
	attendance := NewAttendance(nil, 0)
	hear := func(process uint64, closing bool) {
		book.Note(Contact{Report: census.Report{ID: 1, Name: "a", Closing: closing}, At: time.Now(), Process: process})
	}
	lost := func() []Lost { return attendance.Update(time.Now(), book.Within(time.Hour, time.Hour), time.Hour) }
	hear(1, false)
	lost()

	hear(1, true)
	hear(2, false)
	if got := lost(); len(got) != 0 {
		t.Errorf("after a shutdown and a restart: %+v", got)
	}
	hear(3, false)
	if got := lost(); len(got) != 1 || !got[0].Restarted {
		t.Errorf("after a crash and a restart: %+v", got)
	}
}
