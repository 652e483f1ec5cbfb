package stores_test

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
)

var ownHosts = flag.Bool("arbiter.hosts", false, "give each instance a network namespace of its own; the test must run in a new one, as root")

// routerIP is the test's own address. Its namespace routes between the hosts, and has the databases.
const routerIP = "10.72.0.1"

var hostsMade atomic.Int32

// host has a network namespace, a host name and a default route of its own. They last as long as a
// process that does nothing, so even a test that crashes leaves nothing behind.
type host struct {
	name, ip string
	keeper   *exec.Cmd
}

var setUpRouter = sync.OnceValue(func() error {
	// The address of a host that is gone gives no answer at all, like that of a deleted pod.
	return shell("ip link set lo up", "ip address add "+routerIP+"/32 dev lo", "ip route add blackhole 10.72.0.0/16", "echo 1 >/proc/sys/net/ipv4/ip_forward")
})

func shell(commands ...string) error {
	if out, err := exec.Command("sh", "-ec", strings.Join(commands, "\n")).CombinedOutput(); err != nil {
		return fmt.Errorf("%q: %w: %s", commands, err, out)
	}
	return nil
}

func needRouter(t *testing.T) {
	if os.Geteuid() != 0 || os.Getenv("RAFTLOCK_OWN_NETWORK") == "" {
		t.Skip("needs root and a network namespace of its own: make one-call-table")
	}
	must(t, setUpRouter())
}

func newHost(t *testing.T) *host {
	n := hostsMade.Add(1)
	h := &host{name: fmt.Sprint("host-", n), ip: fmt.Sprintf("10.72.%d.%d", 1+n/200, 1+n%200)}
	h.keeper = exec.Command("unshare", "--net", "--uts", "sh", "-ec", "hostname "+h.name+"; echo; exec sleep infinity")
	h.keeper.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := h.keeper.StdoutPipe()
	must(t, err)
	must(t, h.keeper.Start())
	t.Cleanup(h.remove)
	_, err = bufio.NewReader(out).ReadByte() // the namespaces exist
	must(t, err)
	inside := strings.Join(h.enter(), " ") + " "
	must(t, shell(
		fmt.Sprintf("ip link add name %s up type veth peer name eth0 netns %d", h.name, h.keeper.Process.Pid),
		inside+"ip link set lo up",
		inside+"ip link set eth0 up",
		inside+"ip address add "+h.ip+" peer "+routerIP+" dev eth0",
		inside+"ip route add default via "+routerIP,
		"ip route add "+h.ip+" dev "+h.name,
	))
	return h
}

// enter is the beginning of a command line that runs on the host.
func (h *host) enter() []string {
	return []string{"nsenter", "--net", "--uts", "--target", fmt.Sprint(h.keeper.Process.Pid)}
}

func (h *host) remove() {
	_, _ = h.keeper.Process.Kill(), h.keeper.Wait() // it may be removed already
}

// routeApart adds or deletes the rules by which pods reach only each other and the router.
func routeApart(t *testing.T, verb string, pods []*pod) {
	var rules []string
	for _, p := range pods {
		for _, other := range pods {
			rules = append(rules, fmt.Sprintf("ip rule %s priority 1 from %s to %s table main", verb, p.ip, other.ip))
		}
		rules = append(rules,
			fmt.Sprintf("ip rule %s priority 1 iif lo to %s table main", verb, p.ip),
			fmt.Sprintf("ip rule %s priority 2 from %s blackhole", verb, p.ip),
			fmt.Sprintf("ip rule %s priority 2 to %s blackhole", verb, p.ip),
		)
	}
	must(t, shell(rules...))
}
