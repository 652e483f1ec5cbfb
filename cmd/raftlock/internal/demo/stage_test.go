package demo

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// A log gets no colours, nor does anybody who does not want any.
func TestColour(t *testing.T) {
	if newStage(&bytes.Buffer{}).colour {
		t.Error("colours in a buffer")
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if newStage(file).colour {
		t.Error("colours in a file")
	}
	painted := &stage{out: &bytes.Buffer{}, colour: true}
	if got := painted.token(7); got != "\x1b[36mtoken 7\x1b[0m" {
		t.Errorf("%q", got)
	}
}
