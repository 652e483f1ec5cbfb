package quote

import (
	"os/exec"
	"strings"
	"testing"
)

func TestShellReadsTheNameOfACommand(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip(err)
	}
	for _, name := range []string{"shop/report", "nightly report", `it's "a" $(echo b) & c\d *`, "", "a\u202eb\x1b", "a\n", "-x y"} {
		command, want := Command("release", "--force", name), "[release]["+name+"][--force]"
		if strings.HasPrefix(name, "-") {
			want = "[release][--force][--][" + name + "]"
		}
		out, err := exec.Command("sh", "-c", `raftlock() { printf '[%s]' "$@"; }; `+command).Output()
		if err != nil || string(out) != want || strings.ContainsAny(command, "\u202e\x1b") {
			t.Errorf("a shell reads %q as %q (%v)", command, out, err)
		}
	}
}

func TestOnlyDirectionMarksAreEscaped(t *testing.T) {
	if got := DirectionMarks("a\u202eb\u2066 שלום 👩‍💻"); got != `a\u202eb\u2066 שלום 👩‍💻` {
		t.Error(got)
	}
}
