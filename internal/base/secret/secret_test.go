package secret

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/released"
)

func parse(t *testing.T, text string) *Keyring {
	t.Helper()
	k, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestOnlyGeneratedSecretsAreAccepted(t *testing.T) {
	good := New()
	for _, text := range []string{",", "correct-horse", good[:len(good)-2], good + "00", good[len(Prefix):], Prefix + strings.Repeat("ab", 36), good + ",hunter2"} {
		if _, err := Parse(text); err == nil || len(text) > 1 && strings.Contains(err.Error(), text[len(text)-7:]) {
			t.Errorf("%q: %v", text, err)
		}
	}
	if k := parse(t, good+",\r\n"+New()+"\n"); len(k.authorities()) != 2 {
		t.Errorf("%d CAs, want 2", len(k.authorities()))
	}
}

func TestDerivationIsStable(t *testing.T) {
	ca := parse(t, format(make([]byte, randomBytes))).authorities()[0]
	key, _ := ca.key.Bytes()
	if got := fmt.Sprintf("%x %x %s", key[:8], ca.tagKey[:8], ca.cert.Subject.CommonName); got != "277661cd52beb29c f20445819a01291f raftlock CA 245341f68789e763" {
		t.Errorf("got %s: instances of older builds would be refused", got)
	}
}

func TestReleasedSecretIsReadAndWritten(t *testing.T) {
	released.Each(t, "secret.txt", func(t *testing.T, file string) {
		text := string(released.Read(t, file))
		parse(t, text)
		raw, err := hex.DecodeString(strings.TrimPrefix(text, Prefix))
		if err != nil || format(raw[:randomBytes]) != text {
			t.Errorf("the same bytes make another text (%v)", err)
		}
	})
}

func TestSecretIsReadAsEditorsSaveIt(t *testing.T) {
	good, retired := New(), New()
	want := parse(t, good).authorities()[0].key
	for _, form := range []string{"\uFEFF%s\r\n", `"%s"`, "'%s'\n", "\uFEFF# billing, don't share\n%s", "%s # since May", "# " + retired + "\n%s"} {
		if k := parse(t, fmt.Sprintf(form, good)); len(k.authorities()) != 1 || !k.authorities()[0].key.Equal(want) {
			t.Errorf("%q gives other keys", form)
		}
	}
	if _, err := Parse("# " + good); err == nil {
		t.Error("a comment alone is a secret")
	}
}

func TestSecretIsReadAsWindowsPowerShellSavesIt(t *testing.T) {
	good := New()
	var file []byte
	for _, r := range "\uFEFF# \u4E0A is no line end\r\n" + good + "\r\n" {
		file = binary.LittleEndian.AppendUint16(file, uint16(r))
	}
	if !parse(t, string(file)).authorities()[0].key.Equal(parse(t, good).authorities()[0].key) {
		t.Error("UTF-16 gives another key")
	}
	if _, err := Parse(string(file[:len(file)-5])); err == nil {
		t.Error("a truncated file is a secret")
	}
}
