package frame

import "sync"

// spareForwards has zeroed arrays. A forward takes about 400 bytes, and passes several lists
// on its way. Without reuse, these lists are most of a busy follower's garbage.
var spareForwards sync.Pool

// maxSpareForwards keeps the arrays of a burst out of the pool.
const maxSpareForwards = 4096

// AddForward appends a copy of m. It uses the memory of a recycled frame if there is one.
func (f *Frame) AddForward(m *Forward) {
	if f.Forwards == nil {
		if spare, ok := spareForwards.Get().(*[]Forward); ok {
			f.Forwards = *spare
		}
	}
	f.Forwards = append(f.Forwards, *m)
}

// Recycle drops the forwards, and lets other frames use their array. No copy of the frame,
// and no part that was cut from it, may be used afterwards.
func (f *Frame) Recycle() {
	if room := cap(f.Forwards); room > 0 && room <= maxSpareForwards {
		clear(f.Forwards)
		spareForwards.Put(new(f.Forwards[:0]))
	}
	f.Forwards = nil
}
