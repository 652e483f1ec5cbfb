package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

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
	"retry token before",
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

func shellBlocks(t *testing.T, name string) (blocks []string) {
	t.Helper()
	page, err := os.ReadFile(name)
	noError(t, err)
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, block[1])
	}
	return blocks
}

func TestLongDeploymentPage(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	if version, _ := exec.Command("openssl", "version").Output(); !strings.HasPrefix(string(version), "OpenSSL 3") {
		t.Skip("needs OpenSSL 3")
	}
	blocks := shellBlocks(t, "../../docs/deployment.md")
	if len(blocks) != len(afterBlock)+1 {
		t.Fatalf("the page has %d shell blocks, and the test knows %d", len(blocks), len(afterBlock)+1)
	}
	contrib, err := filepath.Abs("../../contrib")
	noError(t, err)
	setup := fmt.Sprintf("ln -s %q contrib\n", contrib) + shellBlocks(t, "../../docs/security.md")[0]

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
