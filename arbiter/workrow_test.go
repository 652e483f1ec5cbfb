package arbiter

import (
	"context"
	"slices"
	"testing"
)

func TestPagesOfRowsHaveAboutAMegabyte(t *testing.T) {
	var p pager
	after := func(rowBytes int) int {
		p.noteAnswer(slices.Repeat([][]byte{make([]byte, rowBytes)}, 10))
		return p.size(fewRows)
	}
	for rowBytes, want := range map[int]int{0: fewRows, 300: manyRows, 2 << 10: 512, 8 << 10: fewRows, 90 << 10: fewRows} {
		if got := after(rowBytes); got != want || p.size(0) != fewRows {
			t.Errorf("after rows of %d bytes, it asks for %d, want %d", rowBytes, got, want)
		}
	}
	late, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for _, want := range []int{manyRows / 2, manyRows / 4, fewRows, fewRows} {
		if p.noteFailure(late, after(300)); after(300) != want {
			t.Errorf("after a timeout, it asks for %d, want %d", after(300), want)
		}
	}
}
