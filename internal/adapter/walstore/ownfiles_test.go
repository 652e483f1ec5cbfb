package walstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestForeignFilesOutlastAStartAndAnErase(t *testing.T) {
	for name, refused := range map[string]bool{
		"orders.tmp": false, "snapshots/orders.snapshot": false, "snapshots/part-0.snappy.parquet": false, "snapshots/a.snap": false,
		"snapshots/upload.tmp": false, "wal.new.broken.notes": false,
		"snapshots": true, "wal/orders.log": true, "wal/upload.tmp": true, "wal/old/0.tmp": true, "wal.new/a": true, "wal.new.tmp": true,
	} {
		t.Run(name, func(t *testing.T) {
			w := &logWriter{}
			w.begin()
			dir := writeDir(t, map[string][]byte{firstSegment: w.buf})
			file := filepath.Join(dir, name)
			must(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("the host's"), 0o600)))
			d, err := OpenInstanceDir(Config{Dir: dir})
			must(t, err)
			defer d.Close()
			s, err := d.Open()
			must(t, err)
			_, err = s.Load()
			if err = errors.Join(err, s.Close(), d.Erase()); (err != nil) != refused {
				t.Errorf("the error is %v", err)
			}
			if _, err := os.Stat(file); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestEraseRemovesAllOwnFiles(t *testing.T) {
	dir := writeDir(t, map[string][]byte{firstSegment: nil, "1.tmp": nil, "probe.tmp": nil, ".touch": nil})
	snapshot := snapshotAt(dir, 30)
	must(t, errors.Join(os.MkdirAll(filepath.Dir(snapshot), 0o700), writeSynced(snapshot, nil), writeSynced(snapshot+".12.tmp", nil)))
	must(t, (&InstanceDir{cfg: Config{Dir: dir}}).Erase())
	if left, err := os.ReadDir(dir); len(left) != 1 || left[0].Name() != lockName {
		t.Errorf("%v is left, %v", left, err)
	}
}
