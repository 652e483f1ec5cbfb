package secret

import (
	"bytes"
	"crypto/ecdh"
	"crypto/hpke"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/released"
)

// The release's own answer shows that the test spells out its suite correctly.
func TestReleasedNewcomerOpensOurAnswer(t *testing.T) {
	released.Each(t, "handover.json", func(t *testing.T, file string) {
		var sample map[string][]byte
		released.RoundTrip(t, file, &sample)
		text := string(sample["secret"])
		if !bytes.Equal(parse(t, text).Fingerprint(), sample["fingerprint"]) {
			t.Error("the secret has another fingerprint")
		}
		key, err := hpke.DHKEM(ecdh.X25519()).NewPrivateKey(sample["private"])
		if err != nil {
			t.Fatal(err)
		}
		ours, err := SealFor(sample["public"], text)
		if err != nil {
			t.Fatal(err)
		}
		for _, sealed := range [][]byte{sample["sealed"], ours} {
			if got, err := hpke.Open(key, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte("raftlock secret 1"), sealed); string(got) != text {
				t.Errorf("%q, %v", got, err)
			}
		}
	})
}
