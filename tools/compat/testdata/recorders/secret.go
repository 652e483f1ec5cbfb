package secret

import (
	"testing"
	"time"
)

func samples(*testing.T) map[string][]byte {
	text := New()
	keys := orPanic(Parse(text))
	client := orPanic(keys.Client("billing", time.Now().Add(time.Hour)))
	return map[string][]byte{
		"secret.txt": []byte(text), "ca.pem": client.CA, "client.pem": client.Cert,
		"instance.pem": encode("CERTIFICATE", orPanic(keys.TLS().GetCertificate(nil)).Certificate[0]),
	}
}
