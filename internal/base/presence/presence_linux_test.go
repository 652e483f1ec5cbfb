package presence

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMarkIsSeenOnlyAtItsRecordAndOutlastsItsDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	file := filepath.Join(dir, "billing.db")
	if IsAlone(file, "billing") || IsAlone("", "billing") {
		t.Error("a missing directory, or a database in memory, proves something")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	var m Mark
	m.Set(file, "billing")
	m.Set(file, "billing")
	if IsAlone(file, "billing") || !IsAlone(file, "shop") || !IsAlone(file+"2", "billing") {
		t.Error("the mark is not seen at exactly its record")
	}
	moved := filepath.Join(t.TempDir(), "volume") // as a container would see it
	if err := os.Rename(dir, moved); err != nil || IsAlone(filepath.Join(moved, "billing.db"), "billing") {
		t.Errorf("the mark is not seen by another path: %v", err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil || IsAlone(file, "billing") {
		t.Errorf("the mark is not seen in a new directory: %v", err)
	}
	if m.Clear(); !IsAlone(file, "billing") {
		t.Error("the mark is still seen")
	}
}
