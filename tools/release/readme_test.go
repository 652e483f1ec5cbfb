package main

import (
	"os"
	"strings"
	"testing"
)

func TestArchiveReadmeStartsTheProgramOfItsSystem(t *testing.T) {
	source, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	for system, command := range map[string]string{"linux": "./raftlock demo", "windows": `.\raftlock.exe demo`} {
		readme, err := archiveReadme(source, system)
		if err != nil {
			t.Fatal(err)
		}
		text := string(readme)
		if !strings.Contains(text, "```sh\n"+command+"\n```") || strings.Contains(text, "go run ./cmd/raftlock demo") {
			t.Errorf("%s: the demo is not started with %s:\n%s", system, command, text)
		}
		if !strings.HasPrefix(text, "# raftlock\n") || strings.Count(text, "\n## ") != strings.Count(string(source), "\n## ") {
			t.Errorf("%s: a heading is lost:\n%s", system, text)
		}
	}
}

func TestReadmeWithoutTheDemoIsRefused(t *testing.T) {
	if _, err := archiveReadme([]byte("# raftlock\n"), "linux"); err == nil {
		t.Error("no error")
	}
}
