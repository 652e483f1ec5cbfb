package instance

import (
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock"
)

func TestNodeGetsStreamsBeforeItsSeatIsPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, heard := newSite(t, "a"), make(chan string, 1)
		node := newNodeTransport(s.start("a"))
		defer node.Close()
		s.check(node.Serve(func(stream raftlock.PeerStream) {
			frame, _ := stream.Recv()
			heard <- string(frame)
		}))

		voter := s.network.Transport("b:1")
		defer voter.Close()
		stream, err := voter.Dial(t.Context(), "a:1")
		s.check(err)
		defer stream.Close()
		s.check(stream.Send([]byte("hello")))
		synctest.Wait()
		if len(heard) == 0 || <-heard != "hello" {
			t.Error("the voter's stream has not reached the node")
		}
	})
}
