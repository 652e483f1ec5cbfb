package demo

import (
	"errors"
	"net"
)

// port is a loopback address that can refuse connections for a while.
type port struct {
	addr     net.Addr
	listener net.Listener // nil while it refuses
	// An idle connection keeps the system from giving the port to another program meanwhile.
	dialed, accepted net.Conn
}

func reservePort() (*port, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &port{addr: listener.Addr(), listener: listener}
	if p.dialed, err = net.Dial("tcp", p.addr.String()); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	if p.accepted, err = listener.Accept(); err != nil {
		return nil, errors.Join(err, p.dialed.Close(), listener.Close())
	}
	return p, nil
}

func (p *port) listen() (_ net.Listener, err error) {
	if p.listener == nil {
		p.listener, err = net.Listen("tcp", p.addr.String())
	}
	return p.listener, err
}

func (p *port) refuse() {
	if p.listener != nil {
		_ = p.listener.Close() // it has nothing to flush
		p.listener = nil
	}
}

func (p *port) close() error {
	p.refuse()
	return errors.Join(p.dialed.Close(), p.accepted.Close())
}
