package workcopy

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// A leftover is a record that has ended, and is still in the store. Each write of a row drops its leftovers.
//
// An end costs no write if the record would change nothing by coming back: it has expired, or the store has a record of
// its job that supersedes it for as long. Any other end is written, after the leftovers of the same job have gone.
// A lock that returns takes the place of its leftover, so the store has no lock twice.

// Leftovers whose row is not used again within sweepAfter are dropped, at one row in each sweepInterval.
const sweepAfter, sweepInterval = command.Span(time.Hour), command.Span(5 * time.Second)

// removeEnded turns the records in ended into leftovers. If it leaves any there, a row is due.
func (s *Rows) removeEnded() {
	if !s.IsSaved() || len(s.ended) == 0 {
		return
	}
	for lock, mustLeave := range s.ended {
		row := s.rowOf[lock]
		if row == nil {
			delete(s.ended, lock)
		} else if r := row.records[lock]; r.isLeftover || r.end <= s.now || s.isSuperseded(&r) {
			s.end(row, lock, mustLeave)
		}
	}
	for lock := range s.ended {
		row := s.rowOf[lock]
		if r := row.records[lock]; !s.purgeJobOf(&r) {
			s.end(row, lock, true)
		}
	}
	if len(s.ended) == 0 {
		s.ended = map[string]bool{} // frees the room of a whole table
	}
}

func (s *Rows) end(row *storedRow, lock string, mustLeave bool) {
	delete(s.ended, lock)
	if r := row.records[lock]; !r.isLeftover {
		r.isLeftover = true
		row.records[lock], row.bytes = r, row.bytes-r.size()
		if row.sweepAt == 0 {
			row.sweepAt = max(1, min(r.end, s.now).Plus(sweepAfter))
		}
		s.offer(row)
	}
	if mustLeave {
		s.markDue(row)
	}
}

func (s *Rows) isSuperseded(r *storedRecord) bool {
	for _, lock := range slices.Backward(s.ofJob[jobOf(&r.Record)]) { // the newest is usually last
		if next := s.rowOf[lock].records[lock]; next.end >= r.end && supersedes(&next.Record, &r.Record) {
			return true
		}
	}
	return false
}

// purgeJobOf makes the rows due that have leftovers of a record's job, and reports whether there are any.
func (s *Rows) purgeJobOf(r *storedRecord) (found bool) {
	for _, lock := range s.ofJob[jobOf(&r.Record)] {
		if row := s.rowOf[lock]; row.records[lock].isLeftover {
			s.markDue(row)
			found = true
		}
	}
	return found
}

// forgetLeftovers follows the write of a row.
func (s *Rows) forgetLeftovers(row *storedRow) {
	row.sweepAt = 0
	for lock, r := range row.records {
		if r.isLeftover {
			s.remove(lock)
		}
	}
}

// Sweep may make one row with old leftovers due, so that no name stays in the store for good.
func (s *Rows) Sweep() {
	if s.now < s.sweptAt.Plus(sweepInterval) {
		return
	}
	s.sweptAt = s.now
	if i := slices.IndexFunc(s.rows, func(r *storedRow) bool { return r.sweepAt != 0 && r.sweepAt <= s.now }); i >= 0 {
		s.markDue(s.rows[i])
	}
}

// withoutSuperseded drops the records of jobs that may be leftovers.
func withoutSuperseded(records []fsm.Record) (kept []fsm.Record) {
	ofJob := map[string][]*fsm.Record{}
	for i := range records {
		if job := jobOf(&records[i]); job != "" {
			ofJob[job] = append(ofJob[job], &records[i])
		}
	}
	for _, r := range records {
		replacesIt := func(next *fsm.Record) bool { return next.Left >= r.Left && supersedes(next, &r) }
		if !slices.ContainsFunc(ofJob[jobOf(&r)], replacesIt) {
			kept = append(kept, r)
		}
	}
	return kept
}

// jobOf returns "" for a record of Once.
func jobOf(r *fsm.Record) string {
	if !input.IsJobOwner(r.Owner) {
		return ""
	}
	return jobrecord.JobOf(r.Lock)
}

// supersedes reports whether a job ignores old beside next, which was written later. It is false for
// a job's controls, which are few, and whose order is not transitive.
func supersedes(next, old *fsm.Record) bool {
	if next.Token <= old.Token {
		return false
	}
	var job jobrecord.Job
	for _, r := range []*fsm.Record{next, old} {
		if job.Add(&client.LockInfo{LockID: r.Lock, OwnerID: r.Owner, Version: r.Token, Metadata: r.Metadata.ToMap()}) != nil {
			return false
		}
	}
	return len(job.Records) == 2 && jobrecord.Compare(job.Records[0], job.Records[1]) > 0
}
