package repo

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// TestLongGoGetAndGoInstall runs the go get, the program and the go install of README.md
// in an empty module. A replace directive stands in for the published version, and the
// dependencies come from the module cache.
func TestLongGoGetAndGoInstall(t *testing.T) {
	testsize.LongOnly(t)
	t.Chdir(moduleRoot)
	get := regexp.MustCompile(`(?m)^go get .*$`).FindString(readText(t, "README.md"))
	install := regexp.MustCompile("`go install (.+)@latest`").FindStringSubmatch(readText(t, "README.md"))
	if get == "" || install == nil {
		t.Fatal("README.md has no go get, or no go install")
	}
	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	fillModuleCache(t, ".")
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":  fmt.Sprintf("module example.com/user\n\nreplace %s => %q\n", module, root),
		"main.go": program(t, readmeProgram),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(program string, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "GOPROXY=off", "GONOPROXY=none", "GOSUMDB=off", "GOWORK=off", "GOBIN="+dir)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
	}
	run("go", strings.Fields(get)[1:]...)
	run("go", "run", ".")

	run("go", "get", install[1])
	run("go", "install", install[1])
	run(filepath.Join(dir, "raftlock"), "demo")
}

// TestLongCopiedServiceBuilds runs a test of a copy of the example, and the builds of its Dockerfile.
func TestLongCopiedServiceBuilds(t *testing.T) {
	testsize.LongOnly(t)
	t.Chdir(moduleRoot)
	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	fillModuleCache(t, ".", "examples/service")
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("examples/service")); err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf("go mod edit -module billing -replace %s=%q; go test -run TestAnswers ./...\n", module, root)
	for _, step := range regexp.MustCompile(`(?m)^(?:ARG (.*)|RUN (.*go .* build .*))$`).FindAllStringSubmatch(readText(t, "examples/service/Dockerfile"), -1) {
		// Without these two settings, the build cache has the libraries already.
		script += step[1] + strings.NewReplacer(" /out/", " out/", "CGO_ENABLED=0 ", "", " -trimpath", "").Replace(step[2]) + "\n"
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script+"test -x out/service; out/raftlock version")
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOPROXY=off", "GONOPROXY=none", "GOSUMDB=off", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// fillModuleCache fetches what go get reads and a build does not: the go.mod files of the
// whole graph, and the modules for other systems. With a full cache, it needs no network.
func fillModuleCache(t *testing.T, modules ...string) {
	t.Helper()
	for _, dir := range modules {
		for _, verb := range []string{"graph", "download"} {
			if out, err := exec.CommandContext(t.Context(), "go", "-C", dir, "mod", verb).CombinedOutput(); err != nil {
				t.Fatalf("go mod %s: %v\n%s", verb, err, out)
			}
		}
	}
}

// Outside a module, go install needs a version. Then it refuses a go.mod with these directives.
func TestModuleCanBeInstalledByVersion(t *testing.T) {
	t.Chdir(moduleRoot)
	if found := regexp.MustCompile(`(?m)^(replace|exclude)\b`).FindString(readText(t, "go.mod")); found != "" {
		t.Errorf("go.mod has the directive %s", found)
	}
}

// A user's go get ignores the replace directive of an adapter, and fetches the version that it requires.
func TestAdaptersRequireNoPlaceholderVersion(t *testing.T) {
	t.Chdir(moduleRoot)
	placeholder := regexp.MustCompile(regexp.QuoteMeta(module) + ` v0\.0\.0(\s|-00010101)`)
	for _, file := range []string{"schedule/gocronlock/go.mod", "mutex/tusdlock/go.mod", "arbiter/s3arbiter/go.mod"} {
		if found := placeholder.FindString(readText(t, file)); found != "" {
			t.Errorf("%s requires %q: name a published version", file, found)
		}
	}
}

// Git for Windows converts line endings by default, which would corrupt the fixtures.
func TestCheckoutKeepsItsLineEndings(t *testing.T) {
	t.Chdir(moduleRoot)
	if !slices.Contains(strings.Split(readText(t, ".gitattributes"), "\n"), "* -text") {
		t.Error(".gitattributes must turn off the conversion for all files")
	}
}
