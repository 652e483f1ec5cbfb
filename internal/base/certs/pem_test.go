package certs_test

import (
	"os"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

func TestFilesAsPeopleSaveThem(t *testing.T) {
	for name, tc := range map[string]struct {
		save  func(string) string
		fault string
	}{
		"byte order mark":        {save: func(s string) string { return "\uFEFF" + s }},
		"indented, with CRLF":    {save: strings.NewReplacer("-----BEGIN", "\t-----BEGIN", "\n", "\r\n  ").Replace},
		"bundle without newline": {save: func(s string) string { return strings.TrimSpace(s) + s }},
		"UTF-16":                 {func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") }, "UTF-16"},
		"PKCS 8 passphrase":      {replaceKey("ENCRYPTED PRIVATE KEY", ""), "the key is encrypted"},
		"legacy passphrase":      {replaceKey("EC PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\n\n"), "the key is encrypted"},
	} {
		files := certtest.NewCA(t, "ca").Files(t, certtest.Leaf{})
		for _, file := range []string{files.Cert, files.Key, files.CA} {
			text, err := os.ReadFile(file)
			if err == nil {
				err = os.WriteFile(file, []byte(tc.save(string(text))), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		_, err := certs.Open(nil, files, nil)
		if (err == nil) != (tc.fault == "") || err != nil && !strings.Contains(err.Error(), tc.fault) {
			t.Errorf("%s: the error is %v, want %q", name, err, tc.fault)
		}
	}
}

func replaceKey(kind, headers string) func(string) string {
	return func(text string) string {
		if !strings.Contains(text, "PRIVATE KEY") {
			return text
		}
		return "-----BEGIN " + kind + "-----\n" + headers + "AAAA\n-----END " + kind + "-----\n"
	}
}
