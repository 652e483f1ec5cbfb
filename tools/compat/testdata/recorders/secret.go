package secret

import (
	"encoding/json"
	"testing"
	"time"
)

func samples(*testing.T) map[string][]byte {
	text := New()
	keys := orPanic(Parse(text))
	client := orPanic(keys.Client("billing", time.Now().Add(time.Hour)))
	newcomer := orPanic(NewRecipient(false))
	return map[string][]byte{
		"handover.json": orPanic(json.Marshal(map[string][]byte{
			"private": orPanic(newcomer.key.Bytes()), "public": newcomer.PublicKey(), "fingerprint": keys.Fingerprint(),
			"secret": []byte(text), "sealed": orPanic(SealFor(newcomer.PublicKey(), text)),
		})),
		"secret.txt": []byte(text), "ca.pem": client.CA, "client.pem": client.Cert,
		"instance.pem": encode("CERTIFICATE", orPanic(keys.TLS().GetCertificate(nil)).Certificate[0]),
	}
}
