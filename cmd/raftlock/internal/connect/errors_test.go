package connect

import (
	"errors"
	"testing"
)

func TestReasonHasNoTextOfGRPC(t *testing.T) {
	for text, want := range map[string]string{
		`e:1: connection error: desc = "transport: authentication handshake failed: x509: \"a\" is unknown"; more`: `e:1: authentication handshake failed: x509: "a" is unknown; more`,
		`connection error: desc = "error reading server preface: http2: frame too large"`:                          "error reading server preface: http2: frame too large",
		"e:1: rpc error: code = Internal desc = it has failed":                                                     "e:1: it has failed",
	} {
		if got := Reason(errors.New(text)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
