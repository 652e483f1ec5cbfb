package diagnostics

import "google.golang.org/protobuf/proto"

// InBatches sends items in order, until the first error. It returns how many were sent. A batch
// exceeds limit, in bytes, by less than its last item.
func InBatches[M proto.Message](items []M, limit int, send func([]M) error) (sent int) {
	for sent < len(items) {
		end := sent
		for size := 0; end < len(items) && size < limit; end++ {
			size += proto.Size(items[end]) + 4 // its tag and length
		}
		if send(items[sent:end]) != nil {
			break
		}
		sent = end
	}
	return sent
}
