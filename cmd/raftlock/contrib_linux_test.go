package main

import (
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/kubetest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// inContrib returns the groups of a pattern in a file of contrib.
func inContrib(t *testing.T, file, pattern string) []string {
	t.Helper()
	text, err := os.ReadFile("../../contrib/" + file)
	noError(t, err)
	found := regexp.MustCompile(pattern).FindStringSubmatch(string(text))
	if found == nil {
		t.Fatalf("contrib/%s has no %s", file, pattern)
	}
	return found[1:]
}

// startPod runs one member of three with the HTTP ports and the policy of the manifest.
// It returns the local address for each of these ports.
func startPod(t *testing.T, ca *certtest.CA) (*os.Process, map[string]string) {
	files, policy := ca.Files(t, certtest.Leaf{Name: "raftlock"}), filepath.Join(t.TempDir(), "policy.json")
	noError(t, os.WriteFile(policy, []byte(inContrib(t, "kubernetes.yaml", `policy.json: \|\n(.*)`)[0]), 0o600))
	flags := []string{"--client-cert", files.Cert, "--client-key", files.Key, "--client-ca", files.CA, "--policy", policy}
	ports := map[string]string{}
	for _, kind := range []string{"http", "health"} {
		port := inContrib(t, "kubernetes.yaml", "RAFTLOCK_LISTEN_"+strings.ToUpper(kind)+`, value: ":(\d+)"`)[0]
		if ports[port] != "" {
			t.Fatalf("the manifest uses port %s twice", port)
		}
		ports[port] = testport.Reserve(t)
		flags = append(flags, "--listen-"+kind, ports[port])
	}
	c := newCrew(t, 3, flags...)
	c.start("n1")
	return c.runs["n1"].Process, ports
}

func TestOnlyAFrozenMemberFailsItsLivenessProbe(t *testing.T) {
	t.Parallel()
	process, ports := startPod(t, certtest.NewCA(t, "ca"))
	probe := func(kind string) int {
		get := inContrib(t, "kubernetes.yaml", kind+`Probe:\s+httpGet: \{path: (\S+), port: (\w+)`)
		port := inContrib(t, "kubernetes.yaml", get[1]+`, containerPort: (\d+)`)[0]
		kubelet := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
		answer, err := kubelet.Get("http://" + ports[port] + get[0])
		if err != nil {
			return 0
		}
		noError(t, answer.Body.Close())
		return answer.StatusCode
	}
	eventually(t, "a member without a majority is alive, and not ready", func() bool {
		return probe("startup") == http.StatusOK && probe("liveness") == http.StatusOK && probe("readiness") == http.StatusServiceUnavailable
	})
	noError(t, process.Signal(syscall.SIGSTOP))
	eventually(t, "the frozen member fails", func() bool { return probe("liveness") == 0 })
	noError(t, process.Signal(syscall.SIGCONT))
}

func TestLongPrometheusScrapesTheManifest(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	program := needProgram(t, "prometheus")
	ca := certtest.NewCA(t, "ca")
	_, ports := startPod(t, ca)
	files := ca.Files(t, certtest.Leaf{Name: "prometheus", ClientOnly: true})
	rules, err := filepath.Abs("../../contrib/alerts.yml")
	noError(t, err)
	local := strings.NewReplacer("ca.pem", files.CA, "prometheus.pem", files.Cert, "prometheus.key", files.Key, "alerts.yml", rules, "15s", "3s")
	config := inContrib(t, "prometheus.yml", `(?s)(.*?)raftlock-0\S+:(\d+)`) // up to the first target
	api := runPrometheus(t, program, local.Replace(config[0])+ports[config[1]])
	eventually(t, "Prometheus has the member's metrics", func() bool { return hasNumber(t, api, "raftlock_build_info") })
}

func TestManifestsAreRestricted(t *testing.T) {
	for _, file := range []string{"kubernetes.yaml", "kubernetes-join.yaml", "kubernetes-join-volumes.yaml", "kubernetes-recover.yaml", "kubernetes-restore.yaml", "../examples/service/kubernetes.yaml"} {
		inContrib(t, file, `\n(?: {2}| {6})securityContext: \{runAsNonRoot: true, .*seccompProfile: \{type: RuntimeDefault\}`)
		inContrib(t, file, `securityContext:\s+allowPrivilegeEscalation: false\s+.*\s+capabilities: \{drop: \[ALL\]\}`)
	}
}

func TestStatefulSetsStartTheirPodsInParallel(t *testing.T) {
	for _, file := range []string{"kubernetes.yaml", "kubernetes-join-volumes.yaml"} {
		inContrib(t, file, `(?s)publishNotReadyAddresses: true\n.*kind: StatefulSet\n.*\n  podManagementPolicy: Parallel\n`)
	}
}

// apiServerFor allows the Lease that a manifest's Role grants to its pods.
func apiServerFor(t *testing.T, file string) *kubetest.Server {
	account := inContrib(t, file, `kind: ServiceAccount\nmetadata:\n  name: (\S+)`)[0]
	inContrib(t, file, `serviceAccountName: `+account+`\n +automountServiceAccountToken: true`)
	role := inContrib(t, file, `kind: Role, name: (\S+)\}\nsubjects:\n  - \{kind: ServiceAccount, name: `+account+`\}`)[0]
	return kubetest.Start(t, inContrib(t, file, `kind: Role\nmetadata:\n  name: `+role+`\nrules:\n  - apiGroups: \[coordination.k8s.io\]\s+`+
		`resources: \[leases\]\s+resourceNames: \[(\S+)\]\s+verbs: \[get, create, update\]`)[0])
}

func TestVolumesInMemoryFitIntoTheMemoryLimit(t *testing.T) {
	for _, file := range []string{"kubernetes-join.yaml", "../examples/service/kubernetes.yaml"} {
		mebibytes := func(before string) int {
			n, err := strconv.Atoi(inContrib(t, file, before+`(\d+)Mi`)[0])
			noError(t, err)
			return n
		}
		budget, volume, limit := mebibytes(`RAFTLOCK_MEMORY, value: "`), mebibytes(`medium: Memory, sizeLimit: `), mebibytes(`limits: \{memory: `)
		if volume < budget || limit < 2*budget+volume {
			t.Errorf("%s has a budget of %d MiB, a volume of %d MiB, and a limit of %d MiB", file, budget, volume, limit)
		}
	}
}

// One pod runs with the variables of the manifest, on local addresses.
func TestJoinManifestWorksAsWritten(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	secretFile, _ := newSecretFile(t)
	dir, https, manifest := t.TempDir(), testport.Reserve(t), inContrib(t, "kubernetes-join.yaml", `(?s)(.*)`)[0]
	scrape := inContrib(t, "prometheus-join.yml", `(?s)ca_file: (\S+), cert_file: (\S+), key_file: (\S+), server_name: (\S+)\}.*port: (\d+)`)
	local := strings.NewReplacer("raftlock-peers:7101", testport.Reserve(t), ":"+scrape[4], https, ":7202", testport.Reserve(t),
		"/secret/secret", secretFile, "/data/raftlock", t.TempDir())
	api := apiServerFor(t, "kubernetes-join.yaml")
	inPod := func(line string) *program {
		p := newProgram(t, "", strings.Fields(line))
		p.Env = append(p.Env, api.Env()...)
		for _, v := range regexp.MustCompile(`name: (RAFTLOCK_\w+), value: "(.*?)"`).FindAllStringSubmatch(manifest, -1) {
			p.Env = append(p.Env, v[1]+"="+local.Replace(v[2]))
		}
		return p
	}
	inPod("serve --leave-timeout 1ms").start()
	kubectl := `#   kubectl exec \S+ -- ` + inContrib(t, "Dockerfile", `/out/raftlock (/\S+)`)[0] + ` (.*)\n`
	status := inContrib(t, "kubernetes-join.yaml", kubectl)[0]
	eventually(t, "a good status", func() bool {
		p := inPod(status)
		return p.run() == 0 && strings.Contains(p.out.String(), "loses its quorum if one more")
	})

	wantRun(t, 0, "Wrote", "cert", "prometheus", "--secret-file", secretFile, "--dir", dir)
	files := certs.Files{CA: filepath.Join(dir, scrape[0]), Cert: filepath.Join(dir, scrape[1]), Key: filepath.Join(dir, scrape[2])}
	source, err := certs.Open(&tls.Config{ServerName: scrape[3]}, files, nil)
	noError(t, err)
	prometheus := http.Client{Transport: &http.Transport{TLSClientConfig: source.Config(), DisableKeepAlives: true}}
	answer, err := prometheus.Get("https://" + https + "/metrics")
	noError(t, err)
	defer answer.Body.Close()
	if body, err := io.ReadAll(answer.Body); !strings.Contains(string(body), "raftlock_two_clusters 0") || !strings.Contains(string(body), "raftlock_arbiter_grace_seconds 60") {
		t.Errorf("the metrics are %.200q, %v", body, err)
	}
}

func TestLongBootDoesNotWaitForTheUnit(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	analyze := needProgram(t, "systemd-analyze")
	unit := strings.Replace(inContrib(t, "raftlock.service", `(?s)(.*)`)[0], "/usr/local/bin/raftlock", "/bin/true", 1)
	for text, waits := range map[string]bool{unit: false, strings.Replace(unit, "DefaultDependencies=no", "", 1): true} {
		dir := t.TempDir()
		noError(t, os.WriteFile(dir+"/raftlock.service", []byte(text), 0o600))
		noError(t, os.WriteFile(dir+"/booted.target", []byte("[Unit]\nWants=raftlock.service\n"), 0o600))
		verify := exec.CommandContext(t.Context(), analyze, "verify", "--man=no", dir+"/booted.target")
		verify.Env = append(os.Environ(), "SYSTEMD_LOG_LEVEL=debug") // prints the target's dependencies
		if out, err := verify.Output(); strings.Contains(string(out), "After: raftlock.service") != waits {
			t.Errorf("the target should wait: %v; the error is %v:\n%s", waits, err, out)
		}
	}
}
