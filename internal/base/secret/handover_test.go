package secret

import "testing"

func TestOnlyTheRecipientOpensASealedSecret(t *testing.T) {
	for needsP256, keyBytes := range map[bool]int{false: x25519KeyBytes, true: 65} {
		recipient, _ := NewRecipient(needsP256)
		stranger, _ := NewRecipient(needsP256)
		if key := recipient.PublicKey(); len(key) != keyBytes {
			t.Errorf("with P-256 (%v), the key has %d bytes", needsP256, len(key))
		}
		text := New()
		sealed, err := SealFor(recipient.PublicKey(), text)
		if got, failed := recipient.Open(sealed); err != nil || failed != nil || got != text {
			t.Errorf("%q, %v, %v", got, err, failed)
		}
		if _, err := stranger.Open(sealed); err == nil {
			t.Error("a stranger has opened it")
		}
	}
	if _, err := SealFor([]byte("no key"), New()); err == nil {
		t.Error("it is sealed for no key")
	}
}
