package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// oneCallPods imitates kubectl and PostgreSQL's programs. A pod is a process of examples/service in
// one of five slots, with directories of its own. A SQLite file stands for the database.
const oneCallPods = shellHelpers + `
unset KUBERNETES_SERVICE_HOST
peers=(127.0.0.1:7101 127.0.0.2:7101 127.0.0.3:7101 127.0.0.4:7101 127.0.0.5:7101)
apis=(127.0.0.1:8080 127.0.0.2:8080 127.0.0.3:8080 127.0.0.4:8080 127.0.0.5:8080)
admins=(127.0.0.1:8081 127.0.0.2:8081 127.0.0.3:8081 127.0.0.4:8081 127.0.0.5:8081)
DATABASE_URL=billing.db STAGING_URL=staging.db
settings=(RAFTLOCK_ARBITER_GRACE=10s RAFTLOCK_DEFAULT_TTL=2s) pods=()
homes=$(mktemp -d) # short enough for a socket
trap 'kill -9 $(jobs -p) || true; wait; rm -r $homes' EXIT
start() {
  mkdir -p $homes/$1
  ln -sf ${2:-$DATABASE_URL} ${2:-$DATABASE_URL}.arbiter # as in PostgreSQL, the record is part of the database
  env "${settings[@]}" XDG_CACHE_HOME=$homes/$1 TMPDIR=$homes/$1 DATABASE_URL=sqlite:${2:-$DATABASE_URL} \
    RAFTLOCK_LISTEN_PEER=${peers[$1]} API_ADDR=${apis[$1]} ADMIN_ADDR=${admins[$1]} ./service >&2 &
  pods[$1]=$!
}
stop() { for slot; do kill ${pods[slot]}; done; for slot; do wait ${pods[slot]}; unset "pods[slot]"; rm -r $homes/$slot; done; }
ready() { until curl -fs -o /dev/null ${admins[$1]}/ready; do kill -0 ${pods[$1]}; sleep 0.1; done; }
first() { set -- ${!pods[@]}; echo $1; }
replace_pods() {
  local old free
  for free in 0 1 2 3; do [ -n "${pods[free]:-}" ] || break; done
  for old in ${!pods[@]}; do start $free; ready $free; stop $old; free=$old; done
}
# --local keeps the command from another test's server at the default address.
in_pod() { env -u RAFTLOCK_ENDPOINTS -u RAFTLOCK_SECRET_FILE "${settings[@]}" XDG_CACHE_HOME=$homes/$(first) TMPDIR=$homes/$(first) raftlock "$@" --local billing; }
shopt -s lastpipe # roll_out reads from a pipe, and starts pods
kubectl() {
  case "$*" in
  "exec deploy/billing -- /raftlock "*) retry in_pod "${@:5}";;
  "create secret generic "*" --from-file=RAFTLOCK_SECRET=/dev/stdin") cat >$4;;
  "set env deploy/billing --from=secret/"*) settings+=("RAFTLOCK_SECRET=$(cat ${4#*/})");;
  "set env deploy/billing RAFTLOCK_"*) settings+=($4);;
  "set image deploy/billing billing="*) ;;
  "rollout status deploy/billing") replace_pods;;
  "scale deploy/billing --replicas 0") stop ${!pods[@]};;
  "scale deploy/billing --replicas 3") start 0; start 1; start 2;;
  "wait --for=delete pod -l app=billing --timeout 2m") [ ${#pods[@]} = 0 ];;
  *) echo "the test does not know: kubectl $*"; return 1;;
  esac
}
sql() { sqlite3 -cmd '.timeout 60000' "$@"; }
psql() { sql "$1" ${3:+"$3"}; }
pg_dump() { sql "$1" .dump | grep -Ev "^INSERT INTO \"?${2#--exclude-table-data=}\b"; }
pg_restore() { rm -f "$3"*; cp "$4" "$3"; }
bill() { retry curl -fs -X PUT ${apis[$1]}/bills/ada/$2; }
has() { "${@:2}" >answer && grep -Eq "$1" answer; }
`

// firstMonth is what an operator does, in this order. A line such as "@page#Heading" stands for the
// shell blocks of that section. The other lines prepare them, and check what the page promises.
const firstMonth = `
start 0; ready 0; start 1; start 2; ready 1; ready 2
prometheus --config.file prometheus.yml --storage.tsdb.path tsdb --web.listen-address 127.0.0.1:9090 2>prometheus.log & scraper=$!
bill 0 order-1
retry has '"failure_tolerance": *1' in_pod status --cluster --json

@operations.md#Connect
in_pod backup --live locks.backup
grep -rhom1 'raftlock1_[0-9a-f]*' $homes/0 >generated.secret # only to play a holder that hangs
raftlock lock billing/customers/ada --endpoints ${peers[0]} --secret-file generated.secret --client-id hung --ttl 5s -- sleep 60 & holder=$!
retry has hung in_pod get billing/customers/ada
@operations.md#Who holds a lock?
@operations.md#Force a release
wait $holder || echo "the holder ends with $?"
@operations.md#Pause a job

query() { curl -fs -G 127.0.0.1:9090/api/v1/query --data-urlencode "query=$1"; }
retry has '"value"' query 'count(up{job="billing"}) == 3 and sum(raftlock_ready) == 3 and sum(raftlock_raft_is_leader) == 1 and count(raftlock_job_paused_seconds)'
has RaftlockArbiterFailing curl -fs 127.0.0.1:9090/api/v1/rules
kill -9 $scraper

@operations.md#Staging from a dump
start 4 staging.db; unset "pods[4]" # no rollout replaces it
sleep 4 # the pause reaches the arbiter within 3 s
sql billing.db '.backup billing.dump'
in_pod job resume billing/report
bill 0 order-2
before=$(sql billing.db 'SELECT max(token) FROM raftlock_fences')

@operations.md#Database maintenance
retry has '^raftlock_arbiter_grace_seconds 900$' curl -fs ${admins[$(first)]}/metrics
settings+=(RAFTLOCK_ARBITER_GRACE=10s)
@operations.md#Upgrades

echo "in staging: $(bill 4 order-4)"

@operations.md#Backups
echo "after the restore: $(bill 0 order-3)"
[ $(sql billing.db 'SELECT max(token) FROM raftlock_fences') -gt $before ]
retry has '"paused": *true' in_pod jobs --json
`

// securing sets a secret and rotates it, and then adds a policy and revokes a permission.
const securing = `
start 0; ready 0
OWN SECRET
ready 0; ready 1; ready 2; stop 1; stop 2
cp lock.secret leaked.secret
raftlock lock kept --endpoints ${peers[0]} --secret-file leaked.secret --client-id steady --ttl 10m -- sleep 600 & holder=$!
retry has steady in_pod get kept
kill -9 $holder
ROTATION
retry has steady raftlock get kept --endpoints ${peers[$(first)]} --secret-file lock.secret
raftlock ls --endpoints ${peers[$(first)]} --secret-file leaked.secret --timeout 1s || echo "the leaked secret is refused"
cat lock.secret leaked.secret >both.secret; raftlock cert updated --secret-file both.secret
retry raftlock ls --endpoints ${peers[$(first)]} --cert updated.pem --key updated.key --ca updated.ca.pem

POLICY
settings+=(RAFTLOCK_POLICY=policy.json RAFTLOCK_AUDIT_LOG=audit.log)
replace_pods
EXAMPLES
echo '{"oncall": {"force": ["*"], "administer": true}}' >policy.json
until [ $(grep -c '"in use"' audit.log) = 2 ]; do sleep 0.1; done
raftlock lock invoices/7 $billing -- true || echo revoked
`

// scrapeConfig is the job of monitoring.md. Debian's Prometheus lacks Kubernetes' discovery, so its
// result is listed instead: a target for each port of the manifest's pods, and one for another service.
func scrapeConfig(t *testing.T, page string) string {
	t.Helper()
	manifest, err := os.ReadFile("../../examples/service/kubernetes.yaml")
	noError(t, err)
	const target = `{targets: [%s], labels: {__meta_kubernetes_pod_label_app: %s, __meta_kubernetes_pod_container_port_name: %s}}`
	app := regexp.MustCompile(`labels: \{app: (\w+)\}`).FindSubmatch(manifest)[1]
	targets := []string{fmt.Sprintf(target, "'127.0.0.5:8081'", "other", "admin")}
	for _, port := range regexp.MustCompile(`name: (\w+), containerPort: (\d+)`).FindAllSubmatch(manifest, -1) {
		addresses := fmt.Sprintf("'127.0.0.1:%[1]s', '127.0.0.2:%[1]s', '127.0.0.3:%[1]s'", port[2])
		targets = append(targets, fmt.Sprintf(target, addresses, app, port[1]))
	}
	text, err := os.ReadFile(page)
	noError(t, err)
	_, config, _ := strings.Cut(string(text), "```yaml\n")
	config, _, _ = strings.Cut(config, "```")
	config = regexp.MustCompile(`kubernetes_sd_configs: \[\{role: pod,.*`).ReplaceAllString(config, "static_configs: ["+strings.Join(targets, ", ")+"]")
	return strings.Replace(config, "scrape_interval: 10s", "scrape_interval: 1s", 1)
}

// withSections replaces each line "@page#Heading" by the shell blocks of that section.
func withSections(t *testing.T, script string) string {
	return regexp.MustCompile(`(?m)^@.*$`).ReplaceAllStringFunc(script, func(line string) string {
		page, heading, _ := strings.Cut(line[1:], "#")
		blocks := shellBlocksIn(sectionOf(t, "../../docs/guides/"+page, heading))
		if len(blocks) == 0 {
			t.Fatalf("%s has no shell block", line)
		}
		return strings.Join(blocks, "")
	})
}

// The commands of the operating pages run against the tutorial's service, which only calls embed.Run.
func TestLongOperatingPages(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	for _, program := range []string{"curl", "sqlite3", "prometheus"} {
		needProgram(t, program)
	}
	const operations, monitoring, security = "../../docs/guides/operations.md", "../../docs/guides/monitoring.md", "../../docs/guides/security.md"
	alerts, err := filepath.Abs("../../contrib/alerts.yml")
	noError(t, err)
	setup := fmt.Sprintf("ln -s %q service; ln -s %q .\n", buildService(t), alerts) + oneCallPods

	t.Run("first month", func(t *testing.T) {
		t.Parallel()
		script := withSections(t, firstMonth)
		for _, block := range shellBlocks(t, operations) {
			if !strings.Contains(script, block) {
				t.Errorf("the test does not run this block of operations.md:\n%s", block)
			}
		}
		config := "cat >prometheus.yml <<'END'\n" + scrapeConfig(t, monitoring) + "END\n"
		wantInOutput(t, runScript(t, onLoopback(t, setup+config+script)),
			`Voters: 3\.`, `billing/customers/ada +hung`, "released billing/customers/ada", "the holder ends with 76", `billing/report .*paused`,
			"after the restore: bill 2", "in staging: bill 2")
	})
	t.Run("security", func(t *testing.T) {
		t.Parallel()
		blocks := shellBlocksIn(sectionOf(t, security, "Permissions"))
		secrets := shellBlocksIn(strings.ReplaceAll(sectionOf(t, security, "The cluster secret"), "sleep 65", "true")) // the imitated rollout waits for the old pods
		script := strings.NewReplacer("OWN SECRET\n", secrets[0], "ROTATION\n", strings.Join(secrets[1:], ""),
			"POLICY\n", blocks[0], "EXAMPLES\n", strings.Join(blocks[1:], "")).Replace(securing)
		wantInOutput(t, runScript(t, onLoopback(t, setup+script)),
			"the leaked secret is refused", `(?m)^allowed$`, `(?m)^refused$`, `released invoices/8, which billing::`,
			`"msg":"force",.*"identity":"oncall","from":"127.0.0.1:\d+",.*"lock":"invoices/8","holder":"billing::.*"reason":"it hangs","result":"done"`,
			`(?m)^revoked$`, `"billing" lacks the permission "lock" for the lock "payroll"`, `does not accept the caller "billing"`)
	})
}

// buildService compiles examples/service, because go run would write its data into the checkout.
func buildService(t *testing.T) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "service")
	if out, err := exec.CommandContext(t.Context(), "go", "-C", "../../examples/service", "build", "-ldflags=-w", "-o", program).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return program
}
