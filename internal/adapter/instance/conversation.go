package instance

import (
	"bytes"
	"encoding/json"

	"github.com/raftlock/raftlock"
)

const (
	// repeatFrame stands for the last message that its sender has sent on this stream.
	repeatFrame = "="
	// repeatVersion is message.Repeats of this build. Builds that send none cannot read repeatFrame.
	repeatVersion = 1
)

// conversation is a stream of questions and answers. It sends no message twice in a row.
// One goroutine uses it at a time, and none after an error.
type conversation struct {
	raftlock.PeerStream
	said  []byte // the last message, without the age of its process
	heard []byte // the last whole frame
	// reader is the ID of the other side, if that reads repeatFrame. Otherwise it is 0.
	reader uint64
}

func (c *conversation) say(m *message) error {
	// The age grows all the time, but it only matters between processes with one ID. Others need to know whether it is 0.
	ageless := *m
	ageless.Process.Age = min(m.Process.Age, 1)
	text, err := json.Marshal(&ageless)
	if err != nil {
		return err
	}
	if c.reader != 0 && m.From != nil && m.From.ID != c.reader && bytes.Equal(text, c.said) {
		return c.Send([]byte(repeatFrame))
	}
	c.said = text
	return send(c.PeerStream, m)
}

// listen returns the next message as a whole frame. So a repeated message passes the same checks as a new one.
func (c *conversation) listen() ([]byte, error) {
	frame, err := c.Recv()
	if err != nil {
		return nil, err
	}
	if string(frame) != repeatFrame {
		c.heard = frame
	}
	return c.heard, nil
}

// meet notes what the sender of a message reads.
func (c *conversation) meet(m *message) {
	if m.From != nil && m.Repeats >= repeatVersion {
		c.reader = m.From.ID
	}
}
