package walstore

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
)

// Copy copies a data directory into an empty one, to be read. The member may run meanwhile.
// Then Copy may fail, or Load may refuse the copy: try again. A copy that loads has a log
// that the member has had. It must never run as a member.
func Copy(from, to string) error {
	if err := copyFile(filepath.Join(from, identityName), filepath.Join(to, identityName)); err != nil {
		return err
	}
	// The log comes first: each snapshot that it names has its file by then.
	if err := copyFiles(filepath.Join(from, walName), filepath.Join(to, walName), ".wal"); err != nil {
		return err
	}
	return copyFiles(filepath.Join(from, snapshotsName), filepath.Join(to, snapshotsName), snapshotSuffix)
}

func copyFiles(from, to, suffix string) error {
	files, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = os.Mkdir(to, fileutil.PrivateDirMode)
	}
	for _, file := range files {
		if err == nil && strings.HasSuffix(file.Name(), suffix) {
			err = copyFile(filepath.Join(from, file.Name()), filepath.Join(to, file.Name()))
		}
	}
	return err
}

func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }() // it was only read
	target, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fileutil.PrivateFileMode)
	if err != nil {
		return err
	}
	content := io.Reader(source)
	if filepath.Ext(from) == ".wal" {
		content = aroundLock(source)
	}
	_, err = io.Copy(target, content)
	return errors.Join(err, target.Close())
}

// aroundLock returns a segment's content without reading its first byte. A running member has
// locked that byte, and Windows then lets nobody else read it. It is the size of the first
// record, which the record itself tells, too.
func aroundLock(segment io.ReaderAt) io.Reader {
	var body [8]byte                           // a record with only a checksum
	n, _ := segment.ReadAt(body[:], frameSize) // the copy meets the same error
	_, size, err := readBody(body[:n])
	if err != nil {
		return io.NewSectionReader(segment, 0, math.MaxInt64) // Load says what is wrong with it
	}
	return io.MultiReader(bytes.NewReader([]byte{byte(size)}), io.NewSectionReader(segment, 1, math.MaxInt64-1))
}
