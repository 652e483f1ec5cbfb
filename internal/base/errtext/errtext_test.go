package errtext

import (
	"errors"
	"fmt"
	"testing"
)

func TestTidy(t *testing.T) {
	corrupt, full := New("corrupt"), errors.New("disk full")
	wrap := func(words string, err error) error { return fmt.Errorf("%s: %w", words, err) }
	for _, tt := range []struct {
		err  error
		want string
	}{
		{corrupt, "raftlock: corrupt"},
		{wrap("load", corrupt), "raftlock: load: corrupt"},
		{fmt.Errorf("%w: file: %w", corrupt, New("malformed")), "raftlock: corrupt: file: malformed"},
		{wrap("start", Errorf("save: %w", corrupt)), "raftlock: start: save: corrupt"},
		{wrap("raftlock", full), "raftlock: disk full"},
		{wrap("load", Tidy(wrap("read", corrupt))), "raftlock: load: read: corrupt"},
		{wrap("open /var/lib/raftlock", full), "open /var/lib/raftlock: disk full"},
	} {
		got := Tidy(tt.err)
		if got.Error() != tt.want || !errors.Is(got, tt.err) {
			t.Errorf("Tidy(%q) = %q, want %q around the same error", tt.err, got, tt.want)
		}
		if tt.err.Error() == tt.want && got != tt.err {
			t.Errorf("Tidy(%q) is another error", tt.err)
		}
	}
	if err := Tidy(nil); err != nil {
		t.Errorf("Tidy(nil) = %v", err)
	}
}
