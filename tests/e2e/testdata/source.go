package peerwire

// The torture test adds this file to package peerwire: see overlay_linux_test.go.

import (
	"net"
	"os"
)

var tortureSource = &net.TCPAddr{IP: net.ParseIP(os.Getenv("TORTURE_SOURCE"))}
