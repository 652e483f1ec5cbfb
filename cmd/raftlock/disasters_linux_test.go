package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// machines makes three directories look like the machines of docs/disasters.md. It starts
// a cluster, and notes a token.
const machines = `
export RAFTLOCK_ENDPOINTS=10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001
ssh() { node=$1; shift; "${@//\/var\/lib\/raftlock/$node}"; }
runuser() { shift 3; "$@"; }
systemctl() {
  if [ $1 = stop ]; then
    if [ -e $node.pid ]; then kill $(cat $node.pid) || true; wait $(cat $node.pid) || true; rm $node.pid; fi
    return
  fi
  if [ ! -e $node.pid ]; then
    rm -f $node.ready
    case $node in n1) port=10.0.0.1:7001;; n2) port=10.0.0.2:7001;; n3) port=10.0.0.3:7001;; esac
    raftlock serve --name $node --data-dir $node --listen-client $port --tick-interval 20ms \
      --initial-cluster n1=10.0.0.1:7101,n2=10.0.0.2:7101,n3=10.0.0.3:7101 >$node.ready &
    echo $! >$node.pid
  fi
  [ $2 = --no-block ] || until [ -s $node.ready ]; do kill -0 $(cat $node.pid); sleep 0.02; done
}
start() { for n; do ssh $n systemctl start --no-block raftlock; done; for n; do ssh $n systemctl start raftlock; done; }
crash() { for n; do kill -9 $(cat $n.pid); wait $(cat $n.pid) || true; rm $n.pid; done; }
lose() { crash "$@"; for n; do rm -r $n/*; done; }
token() { raftlock lock $1 --wait 1m -- sh -c 'echo $RAFTLOCK_TOKEN'; }
start n1 n2 n3
before=$(token before)
`

// repaired checks what must hold after each disaster.
const repaired = `
start n1 n2 n3
until [ $(raftlock member list | grep -c 'voter\|leader') = 3 ]; do sleep 0.05; done
after=$(token after)
[ $after -gt $before ]
crash n1 n2 n3
`

// disasters has the damage that comes before each heading's commands.
var disasters = map[string]string{
	"Most members are down": "crash n2 n3",
	"One disk is lost":      "lose n3; ssh n3 systemctl start --no-block raftlock; wait $(cat n3.pid) && exit 1",
	"Most disks are lost":   "lose n2 n3",
	"The pause is too long": "lose n2 n3; crash n1; raftlock recover --data-dir n1; start n1; raftlock status --endpoints 10.0.0.1:7001 | grep 'grants nothing for another 74'\n" +
		"until raftlock lock a --try -- true 2>&1 | grep '^raftlock: did not get lock \"a\": the cluster was recovered'; do sleep 0.05; done",
	"An old member comes back":                   "crash n1 n3; lose n2; raftlock recover --data-dir n1 --pause 0; start n1 n2; ssh n3 systemctl start --no-block raftlock; wait $(cat n3.pid) && exit 1",
	"All disks are lost":                         "", // its commands make a backup, and delete the disks
	"All disks are lost, and there is no backup": "lose n1 n2 n3",
}

func TestLongDisastersPage(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	page, err := os.ReadFile("../../docs/disasters.md")
	if err != nil {
		t.Fatal(err)
	}
	sections := strings.Split(string(page), "\n## ")[1:]
	if len(sections) != len(disasters) {
		t.Errorf("the page has %d disasters, the test %d", len(sections), len(disasters))
	}
	for _, section := range sections {
		heading, _, _ := strings.Cut(section, "\n")
		t.Run(heading, func(t *testing.T) {
			t.Parallel()
			damage, ok := disasters[heading]
			if !ok {
				t.Fatal("the test does not know this disaster")
			}
			script := machines + damage + "\n"
			for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
				script += block[1]
			}
			local := []string{"--pause 30s", "--pause 300ms", "/backups/", "./"}
			for i := 1; i <= 3; i++ {
				local = append(local, fmt.Sprintf("10.0.0.%d:7001", i), testport.Reserve(t), fmt.Sprintf("10.0.0.%d:7101", i), testport.Reserve(t))
			}
			// On a busy machine, these may meet an election. An operator would repeat them.
			for _, command := range []string{"raftlock status", "raftlock member replace n3", "raftlock member list"} {
				local = append(local, "\n"+command+"\n", "\nuntil "+command+"; do sleep 0.05; done\n")
			}
			runScript(t, strings.NewReplacer(local...).Replace(script+repaired))
		})
	}
}

// runScript runs commands that can call raftlock, in a directory of their own.
func runScript(t *testing.T, script string) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(self, filepath.Join(dir, "raftlock")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	out := &lines{}
	shell := exec.CommandContext(ctx, "bash", "-euc", script)
	shell.Dir, shell.Stdout, shell.Stderr, shell.WaitDelay = dir, out, out, patience/10
	shell.Env = append(os.Environ(), asEnv+"=raftlock", "PATH="+dir+":"+os.Getenv("PATH"), "RAFTLOCK_TIMEOUT="+patience.String())
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := shell.Run(); err != nil {
		if shell.Process != nil {
			_ = syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) // the members may still run
		}
		t.Fatalf("%v:\n%s", err, out)
	}
}
