package peerwire

import "net"

// The sizes of an HTTP/2 client's preface, and of a frame's header.
const prefaceBytes, frameHeaderBytes = 24, 9

func payloadBytes(header []byte) int { return int(header[0])<<16 | int(header[1])<<8 | int(header[2]) }

// wholeFrames writes each HTTP/2 frame as soon as it is complete. It replaces gRPC's write buffer,
// which is flushed only after a wait in the run queue. On a busy host, that wait doubles the
// length of an election. Without any buffer, a frame would take several system calls.
type wholeFrames struct {
	net.Conn
	preface int // bytes before the first frame
	unsent  []byte
}

func (w *wholeFrames) Write(p []byte) (int, error) {
	w.unsent = append(w.unsent, p...)
	whole := min(w.preface, len(w.unsent))
	w.preface -= whole
	for rest := w.unsent[whole:]; len(rest) >= frameHeaderBytes && len(rest) >= frameHeaderBytes+payloadBytes(rest); rest = w.unsent[whole:] {
		whole += frameHeaderBytes + payloadBytes(rest)
	}
	if whole > 0 {
		if _, err := w.Conn.Write(w.unsent[:whole]); err != nil {
			return 0, err
		}
		w.unsent = append(w.unsent[:0], w.unsent[whole:]...)
	}
	return len(p), nil
}
