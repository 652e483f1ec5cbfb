package main

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"os"
	"strings"
)

// dialNameServer is a name server in this process. Every name has the addresses in the file "peers".
func dialNameServer(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		var size uint16
		if binary.Read(far, binary.BigEndian, &size) != nil {
			return
		}
		query := make([]byte, size)
		if _, err := io.ReadFull(far, query); err == nil {
			answer := answerTo(query)
			_, _ = far.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...)) // the resolver may have gone
		}
	}()
	return near, nil
}

// answerTo answers a DNS query (RFC 1035, 4.1).
func answerTo(query []byte) []byte {
	end := 12 // of the header, and then of the name
	for query[end] != 0 {
		end += 1 + int(query[end])
	}
	wantsIPv4 := binary.BigEndian.Uint16(query[end+1:]) == 1
	answer := append([]byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[12:end+5]...)
	text, _ := os.ReadFile("peers") // it is missing before the first instance
	switch ips := strings.Fields(string(text)); {
	case len(ips) == 0:
		answer[3] |= 3 // no such name
	case wantsIPv4:
		answer[7] = byte(len(ips))
		for _, ip := range ips {
			answer = append(append(answer, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4), net.ParseIP(ip).To4()...)
		}
	}
	return answer
}
