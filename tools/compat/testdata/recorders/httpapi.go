package httpapi

import (
	"testing"
	"time"
)

func samples(*testing.T) map[string][]byte {
	l := lease{Lock: "a", Client: clientPrefix + "1", Token: 7, TTL: time.Second, Identity: "ada", Instance: "web"}
	return map[string][]byte{"lease.txt": []byte(l.String())}
}
