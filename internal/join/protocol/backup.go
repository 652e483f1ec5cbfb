package protocol

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/raftlock/raftlock"
)

// After the answer to Backup, each frame begins with one of these. The parts make up a snapshot.
const (
	backupPart byte = 'p'
	backupEnd  byte = 'e'

	backupPartBytes = 256 << 10
)

// SendParts sends no backupEnd after a failure, so the receiver notices that.
func SendParts(s raftlock.PeerStream, answer *Message, write func(io.Writer) error) {
	answer.Backup = true
	w := bufio.NewWriterSize(partWriter{s}, backupPartBytes)
	if Send(s, answer) == nil && write(w) == nil && w.Flush() == nil && s.Send([]byte{backupEnd}) == nil {
		_, _ = s.Recv() // until the peer has read it
	}
}

type partWriter struct{ raftlock.PeerStream }

func (w partWriter) Write(b []byte) (int, error) {
	for part := range slices.Chunk(b, backupPartBytes) {
		if err := w.Send(append([]byte{backupPart}, part...)); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// ReceiveParts writes the snapshot that follows an answer to w.
func ReceiveParts(s raftlock.PeerStream, w io.Writer) error {
	for {
		frame, err := s.Recv()
		switch {
		case err != nil:
			return fmt.Errorf("the backup was interrupted: %w", err)
		case len(frame) == 0 || frame[0] != backupPart && frame[0] != backupEnd:
			return errors.New("a part of the backup is malformed")
		case frame[0] == backupEnd:
			return nil
		}
		if _, err := w.Write(frame[1:]); err != nil {
			return err
		}
	}
}
