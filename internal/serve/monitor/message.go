package monitor

import (
	"encoding/json"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/pb"
)

// version is that of the messages between members.
const version = 1

// message is a request or an answer between members.
type message struct {
	asks     bool // for the history
	inherits bool // it asks for the recorder's Legacy
	report   *pb.ReportRequest
	history  *pb.History // of a request, only the events count
}

// encoded is a message in a hello.
type encoded struct {
	Version  int    `json:"version"`
	Asks     bool   `json:"asks,omitempty"`
	Report   []byte `json:"report,omitempty"`
	History  []byte `json:"history,omitempty"`
	Inherits bool   `json:"inherits,omitempty"`
}

func (m message) encode() ([]byte, error) {
	report, badReport := proto.Marshal(m.report)
	history, badHistory := proto.Marshal(m.history)
	if err := errors.Join(badReport, badHistory); err != nil {
		return nil, err
	}
	return json.Marshal(encoded{version, m.asks, report, history, m.inherits})
}

func decode(text []byte) (message, error) {
	var e encoded
	if json.Unmarshal(text, &e) != nil || e.Version != version {
		return message{}, errors.New("the diagnostics message is unreadable")
	}
	m := message{asks: e.Asks, inherits: e.Inherits, report: new(pb.ReportRequest), history: new(pb.History)}
	return m, errors.Join(proto.Unmarshal(e.Report, m.report), proto.Unmarshal(e.History, m.history))
}
