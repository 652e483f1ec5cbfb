package main

import (
	"errors"
	"io/fs"
	"slices"
	"testing"
	"testing/fstest"
)

func TestArchiveGetsWhatItsPagesLinkTo(t *testing.T) {
	root := fstest.MapFS{
		"docs/a.md": {Data: []byte("[code](../a.go), [again](../a.go), [data](../data)\n```go\nf[T](x)\n```\n")},
		"a.go":      {}, "data/one": {}, "unlinked.go": {},
	}
	files, err := addLinked(root, []file{{name: "README.md", data: []byte("[a](docs/a.md#top) [b](#b) [c](https://example.com)")}})
	var names []string
	for _, f := range files {
		names = append(names, f.name)
	}
	if want := []string{"README.md", "docs/a.md", "a.go", "data/one"}; err != nil || !slices.Equal(names, want) {
		t.Errorf("got %v, %v; want %v", names, err, want)
	}
}

func TestDeadLinkFailsTheRelease(t *testing.T) {
	_, err := addLinked(fstest.MapFS{}, []file{{name: "README.md", data: []byte("[a](gone.md)")}})
	if !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}
