// Command release builds the command raftlock for each system, and writes what a release
// consists of:
//
//	raftlock_VERSION_OS_ARCH.tar.gz     the program, docs, contrib and licenses; .zip for Windows
//	raftlock_VERSION_OS_ARCH.cdx.json   its parts, as a CycloneDX SBOM
//	SHA256SUMS
//
// An archive also has each source file that its pages link to, so all links work offline.
//
// The version is the git tag of the checkout, as the go command finds it. The same commit
// and Go version give the same bytes.
package main

import (
	"bytes"
	"crypto/sha256"
	"debug/buildinfo"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
)

func main() {
	root := flag.String("root", ".", "`directory` of the module")
	out := flag.String("out", "", "`directory` to write to; it must not exist")
	flag.Parse()
	log.SetFlags(0)
	if err := release(*root, *out, flag.Args()); err != nil {
		log.Fatal(err)
	}
}

// file is a file of a release, or of an archive.
type file struct {
	name string
	mode fs.FileMode
	data []byte
}

// release builds for targets such as "linux/amd64".
func release(root, out string, targets []string) error {
	if err := os.Mkdir(out, 0o755); err != nil {
		return err
	}
	var sums bytes.Buffer
	for _, target := range targets {
		files, err := build(root, target)
		if err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
		for _, f := range files {
			if err := os.WriteFile(filepath.Join(out, f.name), f.data, f.mode); err != nil {
				return err
			}
			fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(f.data), f.name)
			fmt.Println(f.name)
		}
	}
	return os.WriteFile(filepath.Join(out, "SHA256SUMS"), sums.Bytes(), 0o644)
}

// build returns the archive and the SBOM of one target.
func build(root, target string) ([]file, error) {
	system, arch, _ := strings.Cut(target, "/")
	program, pack, suffix := file{name: "raftlock", mode: 0o755}, packTar, ".tar.gz"
	if system == "windows" {
		program.name, pack, suffix = "raftlock.exe", packZip, ".zip"
	}
	var err error
	if program.data, err = compile(root, system, arch); err != nil {
		return nil, err
	}
	info, err := buildinfo.Read(bytes.NewReader(program.data))
	if err != nil {
		return nil, err
	}
	content, err := documents(root, system, info)
	if err != nil {
		return nil, err
	}
	name := strings.Join([]string{"raftlock", strings.Trim(info.Main.Version, "()"), system, arch}, "_")
	archive, err := pack(name, append(content, program))
	if err != nil {
		return nil, err
	}
	parts, err := sbom(info)
	return []file{{name + suffix, 0o644, archive}, {name + ".cdx.json", 0o644, parts}}, err
}

// compile returns a static program.
func compile(root, system, arch string) ([]byte, error) {
	dir, err := os.MkdirTemp("", "raftlock-release-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	program := filepath.Join(dir, "program")
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=true", "-ldflags=-s -w", "-o", program, "./cmd/raftlock")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+arch)
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("go build: %w", err)
	}
	return os.ReadFile(program)
}

// documents are all that an archive has besides the program.
func documents(root, system string, info *buildinfo.BuildInfo) ([]file, error) {
	files, err := collect(root, "", "LICENSE", "*.md", "docs/*.md", "docs/*/*", "contrib/*", "pb/*.proto")
	if err == nil {
		files, err = addLinked(os.DirFS(root), files)
	}
	if err != nil {
		return nil, err
	}
	for i, f := range files {
		if f.name != "README.md" {
			continue
		}
		if files[i].data, err = archiveReadme(f.data, system); err != nil {
			return nil, err
		}
	}
	for _, module := range info.Deps {
		list := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", module.Path)
		list.Dir, list.Stderr = root, os.Stderr
		dir, err := list.Output()
		if err != nil {
			return nil, fmt.Errorf("find %s: %w", module.Path, err)
		}
		licenses, err := collect(strings.TrimSpace(string(dir)), path.Join("licenses", module.Path), "LICENSE*", "NOTICE*")
		if err != nil {
			return nil, err
		}
		files = append(files, licenses...)
	}
	return files, nil
}

// collect reads the files of dir that match, and names them below prefix.
func collect(dir, prefix string, patterns ...string) (files []file, _ error) {
	for _, pattern := range patterns {
		names, err := fs.Glob(os.DirFS(dir), pattern)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			data, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil {
				return nil, err
			}
			files = append(files, file{path.Join(prefix, name), 0o644, data})
		}
	}
	return files, nil
}
