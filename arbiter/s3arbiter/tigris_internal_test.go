package s3arbiter

import "testing"

func TestTigrisIsKnownByItsHostNames(t *testing.T) {
	for name, want := range map[string]bool{
		"t3.storage.dev": true, "uploads.T3.Storage.dev.": true, "fly.storage.tigris.dev": true,
		"mystorage.dev": false, "t3.storage.dev.example.com": false, "127.0.0.1": false,
	} {
		if got := isTigrisHost(name); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
