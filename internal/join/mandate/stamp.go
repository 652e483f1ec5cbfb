package mandate

import "time"

// Reading says where and when the record was read. It is what arbiter.Primary says, with the reader's own clock.
type Reading struct {
	// Primary identifies the server that has answered, Time is its clock, and Started its start. Each is zero if the store cannot tell.
	Primary       string
	Time, Started time.Time
	// Wall is the reader's wall clock after the answer.
	Wall time.Time
}

// keepsTime reports whether the reading can give a record an age. Another primary may have had later writes, so that needs the ID, too.
func (r Reading) keepsTime() bool { return r.Primary != "" && !r.Time.IsZero() }

// Stamp is a Reading in a record. The zero value is no stamp, as in a record that an older build has written.
type Stamp struct {
	Version int    `json:"version"`
	Primary string `json:"primary,omitempty"`
	Time    int64  `json:"time_ms,omitempty"`
	Wall    int64  `json:"wall_ms,omitempty"`
	// Host is the writer's host name, for messages.
	Host string `json:"host,omitempty"`
}

const stampVersion = 1

// Stamp is for the write that follows this reading. The mandate from that write counts from before the reading.
func (r Reading) Stamp(host string) Stamp {
	s := Stamp{Version: stampVersion, Primary: r.Primary, Host: host}
	if r.keepsTime() {
		s.Time, s.Wall = r.Time.UnixMilli(), r.Wall.UnixMilli()
	}
	return s
}

// primary is "" if the stamp names none.
func (s Stamp) primary() string {
	if s.Version != stampVersion {
		return ""
	}
	return s.Primary
}

// age is the least time that has passed between the stamp and a reading. It is false if they cannot be compared.
//
// A clock can jump, and two machines can disagree. So this is the smaller of two ages: that by the primary's
// clock, and that by the clocks of the writer and the reader. It is too high only if both are.
func (s Stamp) age(now Reading) (_ time.Duration, ok bool) {
	if !now.keepsTime() || s.primary() != now.Primary || s.Time == 0 {
		return 0, false
	}
	return atLeast(min(now.Time.Sub(time.UnixMilli(s.Time)), now.Wall.Sub(time.UnixMilli(s.Wall)))), true
}

// atLeast is the time that has surely passed if a store's clock has measured so much.
func atLeast(measured time.Duration) time.Duration {
	const resolution = time.Second
	return lessDrift(max(measured, resolution) - resolution)
}

// lessDrift takes off 1 %, by which the rates of two clocks may differ.
func lessDrift(d time.Duration) time.Duration { return d - d/100 }

// MandateLength is how long the mandate from writing this record lasts.
func (r *Record) MandateLength() time.Duration { return lessDrift(r.Current.Grace) }

// age is for how long this record has at least been the last one. It is false if neither stamp is of the primary that answers now.
func (r *Record) age(now Reading) (time.Duration, bool) {
	age, ok := r.Written.age(now)
	if !ok {
		age, ok = r.Noticed.age(now)
	}
	if !now.Started.IsZero() { // it may have started from a snapshot, which lacks later renewals
		age = min(age, atLeast(now.Time.Sub(now.Started)))
	}
	return age, ok
}
