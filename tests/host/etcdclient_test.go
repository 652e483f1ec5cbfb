package host

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestEtcdClientIsRequiredAtTheVersionOfItsAPI(t *testing.T) {
	found := regexp.MustCompile(`go.etcd.io/etcd/(?:api|client)/v3 (\S+)`).FindAllStringSubmatch(readText(t, "../../go.mod"), -1)
	if len(found) != 2 || found[0][1] != found[1][1] {
		t.Errorf("go.mod requires %q", found)
	}
}

const etcdProgram = `package shop

import (
	_ "github.com/raftlock/raftlock/client"
	_ "go.etcd.io/etcd/client/v3/concurrency"
)
`

// It downloads modules.
func TestLongProgramWithAnOlderEtcdClientCompiles(t *testing.T) {
	testsize.LongOnly(t)
	root, err := filepath.Abs("../..")
	must(t, err)
	for _, version := range []string{"v3.5.37", "v3.6.18"} {
		dir := t.TempDir()
		mod := fmt.Appendf(nil, "module example.com/shop\ngo 1.27.0\nrequire go.etcd.io/etcd/client/v3 %s\nreplace github.com/raftlock/raftlock => %q\n", version, root)
		must(t, os.WriteFile(filepath.Join(dir, "go.mod"), mod, 0o600))
		must(t, os.WriteFile(filepath.Join(dir, "shop.go"), []byte(etcdProgram), 0o600))
		for _, args := range [][]string{{"mod", "tidy"}, {"build"}} {
			cmd := exec.CommandContext(t.Context(), "go", args...)
			cmd.Dir = dir
			cmd.Env = append(cmd.Environ(), "GOWORK=off")
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("with etcd %s, %s: %v\n%s", version, cmd, err, out)
			}
		}
	}
}
