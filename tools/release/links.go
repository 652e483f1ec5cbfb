package main

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
)

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	relativeLink = regexp.MustCompile(`\]\(([^)#:]+)[)#]`)
)

// addLinked adds the files and directories of root that pages link to. A dead link is an error.
func addLinked(root fs.FS, files []file) ([]file, error) {
	add := func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || slices.ContainsFunc(files, func(f file) bool { return f.name == name }) {
			return err
		}
		data, err := fs.ReadFile(root, name)
		files = append(files, file{name, 0o644, data})
		return err
	}
	for i := 0; i < len(files); i++ { // an added file may be a page, too
		page := files[i]
		if path.Ext(page.name) != ".md" {
			continue
		}
		for _, link := range relativeLink.FindAllSubmatch(codeBlock.ReplaceAll(page.data, nil), -1) {
			if err := fs.WalkDir(root, path.Join(path.Dir(page.name), string(link[1])), add); err != nil {
				return nil, fmt.Errorf("follow a link of %s: %w", page.name, err)
			}
		}
	}
	return files, nil
}
