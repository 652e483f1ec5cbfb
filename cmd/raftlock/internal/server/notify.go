package server

import (
	"fmt"
	"net"
	"os"
	"time"
)

// notifyReady tells systemd that the member serves, if the unit has Type=notify.
func notifyReady() error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	defer func() { _ = conn.Close() }() // the write says whether it was sent
	if err = conn.SetDeadline(time.Now().Add(5 * time.Second)); err == nil {
		_, err = conn.Write([]byte("READY=1"))
	}
	if err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	return nil
}
