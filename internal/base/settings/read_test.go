package settings

import (
	"strings"
	"testing"
)

func TestReadCleansValues(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/ada")
	t.Setenv("USERPROFILE", "/home/ada")
	for _, c := range []struct{ name, value, want, fault string }{
		{"data-dir", `"/data/a b"` + "\r", "/data/a b", ""},
		{"data-dir", ` '~/locks' `, "/home/ada/locks", ""},
		{"data-dir", "~", "/home/ada", ""},
		{"data-dir", "a/~/b", "a/~/b", ""},
		{"data-dir", `""`, "", ""},
		{"data-dir", "~bob/locks", "", "give the whole path"},
		{"data-dir", `"/data`, "", "quote"},
		{"name", "\ufeff\" 'n1' \"\r\n", "n1", ""},
		{"name", `~ada's "box"`, `~ada's "box"`, ""},
	} {
		s, _ := Named(c.name)
		t.Setenv(s.Variable(), c.value)
		if got, err := s.Read(); got != c.want || (err == nil) != (c.fault == "") || err != nil && !strings.Contains(err.Error(), c.fault) {
			t.Errorf("%s=%q gives %q, %v", s.Variable(), c.value, got, err)
		}
	}
	t.Setenv("HOME", "")
	t.Setenv("USERPROFILE", "")
	if path, err := ExpandHome("~/locks"); err == nil {
		t.Errorf("without a home, the path is %q", path)
	}
}
