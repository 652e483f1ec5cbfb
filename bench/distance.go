package main

import (
	"net"

	"github.com/raftlock/raftlock/bench/internal/distance"
)

// listen opens a port of raftlock. If the instance has a round trip, each connection gets it.
func (in *instance) listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil || in.roundTrip == 0 {
		return l, err
	}
	return distance.Listener(l, in.roundTrip/2), nil
}
