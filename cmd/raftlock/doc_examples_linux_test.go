package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// userShell runs a block in a process group of its own, as if a user had pasted it. Its output is in "screen".
const userShell = shellHelpers + `
paste() { cat >block; : >screen; set -m; TMPDIR=$PWD/tmp timeout -s KILL 4m bash block >>screen 2>&1 & job=$!; set +m; }
shows() { until [ $(grep -c "$2" screen) -ge $1 ]; do kill -0 $job; sleep 0.1; done; }
interrupt() { kill -INT -- -$job; wait $job || true; job=; cat screen; }
trap '[ -z "${job:-}" ] || { kill -9 -- -$job; cat screen; }' EXIT
mkdir tmp
`

func pasted(block string) string { return "paste <<'BLOCK'\n" + block + "BLOCK\n" }

// runInWorkspace runs a script that is meant for the checkout, without writing there.
func runInWorkspace(t *testing.T, script string) string {
	t.Helper()
	root, err := filepath.Abs("../..")
	noError(t, err)
	// The script has a time limit, so compile first.
	noError(t, exec.CommandContext(t.Context(), "go", "list", "-export", ".", "../../examples/nightly", "../../examples/service").Run())
	script = regexp.MustCompile(` \./(cmd|examples)/`).ReplaceAllString(script, " github.com/raftlock/raftlock/$1/")
	return runScript(t, fmt.Sprintf("export GOWORK=$PWD/go.work GOFLAGS=-ldflags=-w\nroot=%q\ngo work init \"$root\"", root)+userShell+onLoopback(t, script))
}

func TestLongReadmeRunsOneInstanceAndThreeTwice(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	blocks := shellBlocks(t, "../../README.md")
	one := pasted(blocks[1]) + "shows 1 migrates; shows 1 'writes the report'; interrupt; [ -d raftlock-data ]\n"
	three := pasted(blocks[2]) + "shows 3 'n[123] migrates'; shows 2 'writes the report'; interrupt; retry rmdir tmp; mkdir tmp\n"
	t.Log(runInWorkspace(t, one+three+three))
}

func TestLongPublishedAPIPage(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	blocks := shellBlocks(t, "../../docs/guides/published-api.md")
	if len(blocks) != 2 {
		t.Fatalf("the page has %d shell blocks, and the test knows 2", len(blocks))
	}
	output := runInWorkspace(t, pasted(blocks[0])+"shows 1 '^ready '\n"+blocks[1]+"interrupt")
	wantInOutput(t, output, "writing the report\n", "leader: standalone locks held: 0\n")
}

// billingPods imitates kubectl with three processes. Their variables and probes come from the manifest.
const billingPods = `
manifest=$root/examples/service/kubernetes.yaml
peers=127.0.0.1:7101,127.0.0.2:7101,127.0.0.3:7101
apis=(127.0.0.1:8080 127.0.0.2:8080 127.0.0.3:8080) admins=(127.0.0.1:8081 127.0.0.2:8081 127.0.0.3:8081)
variables() {
  sed -En 's/.*name: ([A-Z_]+), value: "([^"]*)".*/\1=\2/p' "$manifest" |
    sed "s/billing-peers:7101/$peers/; s/=:8080/=${apis[$1]}/; s/=:8081/=${admins[$1]}/; s,=/data,=pod$1,; s,=/secret,=secret,"
}
probe() { for admin in ${admins[@]}; do retry curl -fs $admin$(sed -n "/$1/{n;s/.*path: \(.*\),.*/\1/p}" "$manifest"); done; }
go build ./examples/service
kubectl() {
  case "$*" in
  "create secret generic $(sed -n 's/.*secretName: \(.*\)}}/\1/p' "$manifest") --from-file=secret="*) mkdir secret; cp ${5##*=} secret/secret;;
  "apply -f examples/service/kubernetes.yaml")
    for i in 0 1 2; do env $(variables $i) PAGE_PASSWORD=demo ./service & pods+=($!); done
    probe livenessProbe;;
  "exec deploy/billing -- /raftlock "*) retry env $(variables 0) raftlock "${@:5}";;
  "rollout status deploy/billing") probe readinessProbe;;
  *) echo "the test does not know: kubectl $*"; return 1;;
  esac
}
`

// serviceShows waits until the page and the metrics of an instance have both jobs.
const serviceShows = `
has_jobs() { curl -fs -u admin:demo "$1" >answer && grep -q reminders answer && grep -q statements answer; }
shows_jobs() { retry has_jobs "$1/locks?format=json"; retry has_jobs $1/metrics; }
`

func TestLongFirstStepsPage(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	needProgram(t, "curl")
	blocks := shellBlocks(t, "../../docs/guides/first-steps.md")
	if len(blocks) != 4 {
		t.Fatalf("the page has %d shell blocks, and the test knows 4", len(blocks))
	}
	t.Run("laptop", func(t *testing.T) {
		const defaults = "export API_ADDR=127.0.0.1:8080 ADMIN_ADDR=127.0.0.1:8081 RAFTLOCK_ENDPOINTS=127.0.0.1:7001\n"
		output := runInWorkspace(t, defaults+serviceShows+pasted(blocks[0])+"shows_jobs 127.0.0.1:8081\n"+blocks[1]+"interrupt")
		wantInOutput(t, output, "billed\n", "sending reminders", "statements .*Berlin")
	})
	t.Run("Kubernetes", func(t *testing.T) {
		api := "export " + exportable(apiServerFor(t, "../examples/service/kubernetes.yaml").Env()) + "\n"
		t.Log(runInWorkspace(t, api+serviceShows+billingPods+blocks[2]+pasted(blocks[3])+`
for i in 0 1 2; do retry curl -fs -X POST ${apis[i]}/bills/ada; shows_jobs ${admins[i]}; done
shows 1 http://
curl -fsSL -o page "$(grep -om1 'http://[^ ]*' screen)"
interrupt
kill -9 ${pods[@]}; wait`))
	})
}
