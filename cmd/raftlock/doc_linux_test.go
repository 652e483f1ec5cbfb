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

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

var crontab = regexp.MustCompile(`(?m)^0 2 \* \* \*  raftlock (once .* -- \./report)$`)

// The line for the crontab in docs/guides/shell.md, on three machines at once, runs the report
// once. No machine prints anything: cron would mail it.
func TestCrontabRecipe(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/guides/shell.md")
	if err != nil {
		t.Fatal(err)
	}
	line := crontab.FindSubmatch(page)
	if line == nil {
		t.Fatal("docs/guides/shell.md has no such line")
	}
	f, dir := newFleet(t, 3, nil), t.TempDir()
	// A link, because a script that was just written may be "busy" while other tests fork.
	if err := os.Symlink("/bin/sh", filepath.Join(dir, "report")); err != nil {
		t.Fatal(err)
	}
	var machines []*program
	for range 3 {
		machine := f.raftlock(strings.Fields(string(line[1]))...)
		machine.Dir, machine.Stdin = dir, strings.NewReader("echo written >> log")
		machines = append(machines, machine.start())
	}
	for _, machine := range machines {
		if code := machine.end(); code != 0 || machine.out.Len()+machine.err.Len() > 0 {
			t.Errorf("exit code %d: %s%s", code, &machine.out, &machine.err)
		}
	}
	if got, err := os.ReadFile(filepath.Join(dir, "log")); string(got) != "written\n" {
		t.Errorf("the report was written like this: %q, %v", got, err)
	}
}

// kubernetes imitates kubectl. A pod is a process that is restarted when it ends, and its volume a
// directory. The files for TLS, the policy and the arguments of the job come from the manifests.
const kubernetes = `
manifest=contrib/kubernetes.yaml replicas=3
mkdir tls policy
grep '^    {"raftlock"' $manifest >policy/policy.json
export $(sed -En 's,.*name: (RAFTLOCK_[A-Z_]+). value: "/((tls|policy)/[a-z.]+)".*,\1=\2,p' $manifest)
export RAFTLOCK_ENDPOINTS=raftlock-0.raftlock.default.svc:7001,raftlock-1.raftlock.default.svc:7001,raftlock-2.raftlock.default.svc:7001
clients=(CLIENTS) peers=(PEERS)
start() {
  [ ! -e $1.pid ] || return 0
  local list= i
  for ((i = 0; i < replicas; i++)); do list+=,raftlock-$i=${peers[i]}; done
  raftlock serve --name raftlock-$1 --data-dir data-raftlock-$1 --listen-client ${clients[$1]} --initial-cluster ${list#,} >/dev/null &
  echo $! >$1.pid
}
stop() { if [ -e $1.pid ]; then kill $(cat $1.pid) || true; wait $(cat $1.pid) || true; rm $1.pid; fi; }
scale() { local i; for i in 0 1 2 3 4; do if [ $i -lt $1 ]; then start $i; else stop $i; fi; done; }
revive() { local i; for i in 0 1 2 3 4; do if [ -e $i.pid ] && ! kill -0 $(cat $i.pid); then rm $i.pid; start $i; fi; done; }
retry() { until "$@"; do sleep 0.2; revive; done; } # a call may meet an election
has_voters() { local list; list=$(raftlock member list) && [ $(grep -c '^raftlock-' <<<"$list") = $1 -a $(grep -c 'voter\|leader' <<<"$list") = $1 ]; }
has_not() { local list; list=$(raftlock member list) && ! grep -q "^$1 " <<<"$list"; }
remove() { raftlock member remove $1 || has_not $1; }
kubectl() {
  local arg
  case "$*" in
  "create secret generic $(sed -n 's/.*secretName: \(.*\)}}/\1/p' $manifest) "*)
    for arg in "${@:5}"; do arg=${arg#--from-file=}; cp ${arg#*=} tls/${arg%=*}; done;;
  "apply -f $manifest") scale $replicas;;
  "rollout status statefulset/raftlock") retry raftlock status;;
  "exec raftlock-0 -- /raftlock member remove "*) retry remove $7;;
  "exec raftlock-0 -- /raftlock "*) retry raftlock "${@:5}";;
  "delete pvc "*) for arg in "${@:3}"; do case $arg in data-raftlock-?) stop ${arg##*-}; rm -rf $arg;; --wait=false|--ignore-not-found) ;; *) return 1;; esac; done;;
  "delete pod raftlock-"?) stop ${3##*-}; start ${3##*-};;
  "scale statefulset raftlock --replicas "?) scale $5;;
  "wait --for=delete pod -l app=raftlock --timeout 5m") ! ls ?.pid;;
  "apply -f contrib/kubernetes-recover.yaml")
    arg=$(sed -n 's/.*claimName: \(.*\)}.*/\1/p' $3)
    raftlock $(sed -n 's/.*args: \[\(.*\)\].*/\1/p' $3 | sed "s/,//g; s,/data/raftlock,$arg,; s/30s/300ms/") >job;;
  "wait --for=condition=complete job/raftlock-recover --timeout 5m"|"logs job/raftlock-recover") cat job;;
  "delete job raftlock-recover") rm job;;
  *) echo "the test does not know: kubectl $*"; return 1;;
  esac
}
token() { raftlock lock $1 --wait 1m -- sh -c 'echo $RAFTLOCK_TOKEN' >$1; }
`

// afterBlock has what the page tells in words after each block of Kubernetes, and what must hold then.
var afterBlock = []string{
	"retry token before; retry raftlock status --server-name raftlock.default.svc",
	"replicas=5; kubectl apply -f $manifest; retry has_voters 5",
	"replicas=3; kubectl apply -f $manifest; retry has_voters 3",
	"[ ! -e data-raftlock-3 -a ! -e data-raftlock-4 ]",
	"retry raftlock status; retry has_voters 3; kubectl delete pvc data-raftlock-1 data-raftlock-2",
	"retry raftlock status; retry has_voters 3; retry token after; [ $(cat after) -gt $(cat before) ]; scale 0",
}

// systemd imitates a machine in the directory $node, and starts what its unit says.
const systemd = `
cat >policy.json <<<'{"oncall": {"administer": true}}'
useradd() { mkdir -p $node/{usr/local/bin,etc/systemd/system,etc/raftlock}; cp ca.pem policy.json $node.{pem,key} $node/etc/raftlock; }
install() { ln -s $(readlink $1) $2$1; } # a copy would take long
systemctl() {
  [ "$*" = "enable --now --no-block raftlock" ]
  local unit=$node/etc/systemd/system/raftlock.service
  field() { sed -n "s,^$1=\([A-Z_=]*\)/,\1$node/,p" $unit; }
  env $(field Environment) $(cat $(field EnvironmentFile)) $(field ExecStart) &
  members+=($!)
}
`

const systemdServes = `
until raftlock status --endpoints 10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001 --ca ca.pem --cert oncall.pem --key oncall.key; do
  kill -0 ${members[@]}; sleep 0.2
done
for pid in ${members[@]}; do kill -9 $pid; wait $pid || true; done
`

func shellBlocks(t *testing.T, name string) []string {
	t.Helper()
	page, err := os.ReadFile(name)
	noError(t, err)
	return shellBlocksIn(string(page))
}

// sectionOf returns a section of a page, with its heading.
func sectionOf(t *testing.T, name, heading string) string {
	t.Helper()
	page, err := os.ReadFile(name)
	noError(t, err)
	for section := range strings.SplitSeq(string(page), "\n## ") {
		if strings.HasPrefix(section, heading+"\n") {
			return section
		}
	}
	t.Fatalf("%s has no section %q", name, heading)
	return ""
}

func shellBlocksIn(text string) (blocks []string) {
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, block[1])
	}
	return blocks
}

func TestLongFixedDeploymentPage(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	if version, _ := exec.Command("openssl", "version").Output(); !strings.HasPrefix(string(version), "OpenSSL 3") {
		t.Skip("needs OpenSSL 3")
	}
	blocks := shellBlocksIn(sectionOf(t, "../../contrib/README.md", "Fixed members"))
	if len(blocks) != len(afterBlock)+1 {
		t.Fatalf("the page has %d shell blocks, and the test knows %d", len(blocks), len(afterBlock)+1)
	}
	contrib, err := filepath.Abs("../../contrib")
	noError(t, err)
	setup := fmt.Sprintf("ln -s %q contrib\n", contrib) + shellBlocksIn(sectionOf(t, "../../docs/guides/security.md", "Certificate files"))[0]

	t.Run("Kubernetes", func(t *testing.T) {
		t.Parallel()
		script := setup + kubernetes
		for i, after := range afterBlock {
			script += blocks[i] + after + "\n"
		}
		local := []string{"DNS:*.raftlock.default.svc", "IP:127.0.0.1"}
		var clients, peers []string
		for i := range 5 {
			clients, peers = append(clients, testport.Reserve(t)), append(peers, testport.Reserve(t))
			host := fmt.Sprintf("raftlock-%d.raftlock.default.svc", i)
			local = append(local, host+":7001", clients[i], host+":7101", peers[i])
		}
		local = append(local, "CLIENTS", strings.Join(clients, " "), "PEERS", strings.Join(peers, " "))
		runScript(t, strings.NewReplacer(local...).Replace(script))
	})
	t.Run("systemd", func(t *testing.T) {
		t.Parallel()
		script := setup + systemd
		var local []string
		for i := 1; i <= 3; i++ {
			node, host := fmt.Sprint("n", i), fmt.Sprint("10.0.0.", i)
			likewise := strings.NewReplacer("n1=", "n1=", "n1", node, "10.0.0.1:7001", host+":7001", "/etc/", node+"/etc/", "/usr/", node+"/usr/")
			script += "node=" + node + "\n" + likewise.Replace(blocks[len(blocks)-1])
			local = append(local, host+":7001", testport.Reserve(t), host+":7101", testport.Reserve(t), host, "127.0.0.1")
		}
		runScript(t, strings.NewReplacer(local...).Replace(script+systemdServes))
	})
}

// machines makes three directories look like the machines of docs/guides/disasters.md. It starts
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
	"End the recovery pause early": "lose n2 n3; crash n1; raftlock recover --data-dir n1; start n1; raftlock status --endpoints 10.0.0.1:7001 | grep 'grants nothing for another 74'\n" +
		"until raftlock lock a --try -- true 2>&1 | grep '^raftlock: did not get lock \"a\": the cluster was recovered'; do sleep 0.05; done",
	"An old member comes back":             "crash n1 n3; lose n2; raftlock recover --data-dir n1 --pause 0; start n1 n2; ssh n3 systemctl start --no-block raftlock; wait $(cat n3.pid) && exit 1",
	"Restore fixed members":                "", // its commands make a backup, and delete the disks
	"Start fixed members without a backup": "lose n1 n2 n3",
}

func TestLongFixedDisastersPage(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	sections := strings.Split(sectionOf(t, "../../docs/guides/disasters.md", "Fixed members"), "\n### ")[1:]
	sections = append(sections, sectionOf(t, "../../docs/guides/disasters.md", "End the recovery pause early"))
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

// runScript runs commands that can call raftlock, in a directory of their own. It returns their output.
func runScript(t *testing.T, script string) string {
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
	return out.String()
}

// workdir is a directory in which the shell lines of docs/guides/shell.md can run.
type workdir struct {
	*fleet
	dir string
}

// newWorkdir makes raftlock and the programs that the recipes call. Each of these is
// a script that writes its name and arguments to the file log.
func newWorkdir(t *testing.T) workdir {
	k := workdir{newFleet(t, 1, nil), t.TempDir()}
	// A shell writes the scripts. A file that this process has open for writing may be "busy"
	// in a child that another test is starting.
	setup := k.shell(`ln -s "$0" raftlock
		for p in report deploy backup prune; do
			printf '#!/bin/sh\necho "$0" "$@" >>log\nwhile test -e slow; do sleep 0.05; done\n' >$p; chmod +x $p
		done`)
	if code := setup.run(); code != 0 {
		t.Fatalf("exit code %d: %s", code, &setup.err)
	}
	return k
}

// shell makes a process that runs a line. $0 is the program raftlock.
func (k workdir) shell(line string) *program {
	p := k.raftlock()
	p.Path, p.Args, p.Dir = "/bin/sh", []string{"sh", "-c", line, p.Path}, k.dir
	p.Env = append(p.Env, "PATH="+k.dir+":"+os.Getenv("PATH"), "USER=ada")
	return p
}

func (k workdir) log() string {
	text, _ := os.ReadFile(filepath.Join(k.dir, "log")) // it may not be there yet
	return string(text)
}

func shellRecipes(t *testing.T) (nightly, deploy, script, steps string) {
	page, err := os.ReadFile("../../docs/guides/shell.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 4 {
		t.Fatalf("docs/guides/shell.md has %d shell programs, and 4 have a test", len(blocks))
	}
	if warnings := strings.Count(string(page), "**Do not use it"); warnings != len(blocks) {
		t.Errorf("%d of %d recipes say when not to use them", warnings, len(blocks))
	}
	return strings.TrimPrefix(blocks[0][1], "0 2 * * *"), blocks[1][1], blocks[2][1], blocks[3][1]
}

// twice runs a line on two machines at the same time.
func (k workdir) twice(line string) {
	k.t.Helper()
	for _, p := range []*program{k.shell(line).start(), k.shell(line).start()} {
		if code := p.end(); code != 0 {
			k.t.Errorf("exit code %d: %s", code, &p.err)
		}
	}
}

func TestShellRecipes(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	nightly, deploy, script, steps := shellRecipes(t)
	k := newWorkdir(t)
	k.twice(nightly)

	slow := filepath.Join(k.dir, "slow")
	touch(t, slow)
	first := k.shell(deploy).start()
	eventually(t, "the first deploy runs", func() bool { return strings.Contains(k.log(), "./deploy") })
	if code := k.shell(deploy).run(); code != exit.NotAcquired {
		t.Errorf("the second deploy ends with %d", code)
	}
	if out := k.ends("get deploy", 0, ""); !strings.Contains(out, "by=ada") {
		t.Errorf("get prints\n%s", out)
	}
	if err := os.Remove(slow); err != nil {
		t.Fatal(err)
	}
	if code := first.end(); code != 0 {
		t.Errorf("the first deploy ends with %d: %s", code, &first.err)
	}

	if err := os.WriteFile(filepath.Join(k.dir, "script"), []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	k.twice("sh script")
	// The lock must be held until the last step, and be released by it.
	steps = strings.Replace(steps, "# Last step", "raftlock lock staging --try -- true && exit 1 #", 1)
	if p := k.shell("set -eu\n" + steps + "wait $!"); p.run() != 0 || k.owner("staging") != "" {
		t.Errorf("the steps end with %v: %s", p.ProcessState, &p.err)
	}
	want := regexp.MustCompile(`^\./report\n\./deploy\n(\./backup --token \d+\n\./prune --token \d+\n){2}\./deploy --token \d+\n$`)
	if !want.MatchString(k.log()) {
		t.Errorf("the programs ran like this:\n%s", k.log())
	}
}

// runOnThreeMembers runs the blocks of a page. It starts n2 and n3 as the page starts n1.
// The standard output comes last in its result, after a line "stdout".
func runOnThreeMembers(t *testing.T, blocks []string) string {
	t.Helper()
	const awaitReady = "until [ -s ready1 -a -s ready2 -a -s ready3 ]; do kill -0 ${members[@]}; sleep 0.05; done\n"
	script := "exec >stdout\n"
	for _, block := range blocks {
		if !strings.HasPrefix(block, "raftlock serve") {
			script += block
			continue
		}
		for i := 1; i <= 3; i++ {
			likewise := strings.NewReplacer("n1=", "n1=", "n1", fmt.Sprint("n", i), "10.0.0.1:7001", fmt.Sprintf("10.0.0.%d:7001", i))
			script += fmt.Sprintf("%s > ready%d &\nmembers+=($!)\n", likewise.Replace(strings.TrimSpace(block)), i)
		}
	}
	script = strings.Replace(script, "raftlock lock ", awaitReady+"raftlock lock ", 1)
	return runScript(t, onLoopback(t, script+"for pid in ${members[@]}; do kill $pid; wait $pid; done\n{ echo stdout; cat stdout; } >&2"))
}

// onLoopback gives each address in a script a free port on this machine, and shortens the pauses.
func onLoopback(t *testing.T, script string) string {
	free := map[string]string{}
	script = regexp.MustCompile(`(10|127)\.0\.0\.\d:\d+`).ReplaceAllStringFunc(script, func(addr string) string {
		if free[addr] == "" {
			free[addr] = testport.Reserve(t)
		}
		return free[addr]
	})
	script = regexp.MustCompile(`10\.0\.0\.\d`).ReplaceAllString(script, "127.0.0.1")
	return strings.ReplaceAll(script, "--pause 30s", "--pause 300ms")
}

func wantInOutput(t *testing.T, output string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(output) {
			t.Errorf("no %s in\n%s", pattern, output)
		}
	}
}

func TestLongCertificatesPage(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	if version, _ := exec.Command("openssl", "version").Output(); !strings.HasPrefix(string(version), "OpenSSL 3") {
		t.Skip("needs OpenSSL 3")
	}
	policy := shellBlocksIn(sectionOf(t, "../../docs/guides/security.md", "Permissions"))[:1]
	wantInOutput(t, runOnThreeMembers(t, append(policy, shellBlocksIn(sectionOf(t, "../../docs/guides/security.md", "Certificate files"))...)), `\nstdout\nallowed\nMEMBER `)
}
