package lockservice

import (
	"testing"

	"github.com/raftlock/raftlock/pb"
)

// gRPC limits the bytes that wait on a stream, but not the size of their buffers.
func TestAnswersGetBuffersOfTheirOwnSize(t *testing.T) {
	for _, size := range []int{1<<10 + 1, 4<<10 + 1, 32<<10 + 1} {
		buffers, err := new(unread).Marshal(&pb.Replies{Items: make([]byte, size)})
		if err != nil {
			t.Fatal(err)
		}
		if got := cap(buffers[0].ReadOnlyData()); got > 2*size {
			t.Errorf("an answer of %d bytes keeps %d", size, got)
		}
	}
}
