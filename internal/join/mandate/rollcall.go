package mandate

import "slices"

// RollCall is the part of the record by which members find each other that have all restarted at new addresses.
// Each one appends itself while nobody renews the record, and each write drops the list.
//
// A member contacts only those behind its own entry. They have swapped a record that had its random ID, so they
// use this very database. An earlier entry may have come with a copy of another environment's. If it has not, its
// member makes the contact.
type RollCall struct {
	Version int      `json:"version"`
	Members []Caller `json:"members"`
}

// Caller is one process of a member.
type Caller struct {
	Process uint64 `json:"process,string"`
	Address string `json:"address"`
}

const (
	rollCallVersion = 1
	// maxCallers bounds the list while processes keep restarting. One that has lost its place appends itself again.
	maxCallers = 16
)

func (c RollCall) members() []Caller {
	if c.Version != rollCallVersion {
		return nil
	}
	return c.Members
}

// Behind returns the addresses that a process may contact.
func (c RollCall) Behind(process uint64) (addrs []string) {
	isBehind := false
	for _, m := range c.members() {
		if m.Process == process {
			isBehind = true
		} else if isBehind {
			addrs = append(addrs, m.Address)
		}
	}
	return addrs
}

// with returns a copy that ends with one more member.
func (c RollCall) with(m Caller) RollCall {
	kept := c.members()
	kept = kept[max(0, len(kept)-maxCallers+1):]
	return RollCall{rollCallVersion, append(slices.Clone(kept), m)}
}

// answerRollCall completes the step of an instance that waits for a takeover, if a quorum would spare it that.
//
// While anybody renews the record, its writer is the way to the cluster. Copies of the voters' disks that cannot
// reach it must not find each other instead. And members of a record that is not intact could not renew it. That is
// so for a copy on another server, which must begin a generation of its own even if the disks were copied with it.
// A copy on the same server must do so, too, or the next dump would lead it to production. Only its location shows it.
func (m *Machine) answerRollCall(s *Situation, a *Answer, step Step) Step {
	r, own := a.Record, Caller{s.Process, s.Address}
	mayGoOn := s.Seat != 0 && !s.HasOtherStore && m.isIntact(s, a) && r.Generation == s.Generation && r.Closed.Node == 0
	isSilent := m.watch.Unchanged >= missedRenewals*s.renewalInterval()
	if mayGoOn && isSilent && !slices.Contains(r.RollCall.members(), own) {
		step.note(r).RollCall = r.RollCall.with(own)
	}
	return step
}
