package embed_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// faultsOf lists the fields that an error of Open names.
func faultsOf(err error) (fields []string) {
	for line := range strings.Lines(err.Error()) {
		if rest, ok := strings.CutPrefix(line, "config: "); ok {
			field, _, _ := strings.Cut(rest, ":")
			fields = append(fields, field)
		}
	}
	return fields
}

func TestOpenNamesTheFieldThatIsWrong(t *testing.T) {
	t.Parallel()
	three := func() map[string]string {
		return map[string]string{"n1": "127.0.0.1:1", "n2": "127.0.0.1:2", "n3": "127.0.0.1:3"}
	}
	for name, test := range map[string]struct {
		change func(*embed.Config)
		fields []string
	}{
		"no name":                  {func(c *embed.Config) { c.Name = "" }, []string{"InitialCluster", "Name"}},
		"a name too long":          {func(c *embed.Config) { c.Name = strings.Repeat("n", 65) }, []string{"InitialCluster", "Name"}},
		"a name with a newline":    {func(c *embed.Config) { c.Name = "a\nb" }, []string{"InitialCluster", "Name"}},
		"no directory":             {func(c *embed.Config) { c.DataDir = "" }, []string{"DataDir"}},
		"another cluster's name":   {func(c *embed.Config) { c.ClusterName = "\x00" }, []string{"ClusterName"}},
		"alone beside others":      {func(c *embed.Config) { c.Standalone = true }, []string{"Standalone"}},
		"not among the members":    {func(c *embed.Config) { c.Name = "n4" }, []string{"InitialCluster"}},
		"an address without port":  {func(c *embed.Config) { c.InitialCluster["n2"] = "127.0.0.1" }, []string{"InitialCluster"}},
		"no address":               {func(c *embed.Config) { c.InitialCluster["n2"] = "" }, []string{"InitialCluster"}},
		"an address not in UTF-8":  {func(c *embed.Config) { c.InitialCluster["n2"] = "127.0.0.1:\xff" }, []string{"InitialCluster"}},
		"advertising not in UTF-8": {func(c *embed.Config) { c.AdvertiseClient = "\xff:7001" }, []string{"AdvertiseClient"}},
		"a peer far away":          {func(c *embed.Config) { c.InitialCluster["n2"] = "192.0.2.1:1" }, []string{"PeerTLS"}},
		"a peer by name":           {func(c *embed.Config) { c.InitialCluster["n2"] = "n2.example:1" }, []string{"PeerTLS"}},
		"listening on a wildcard":  {func(c *embed.Config) { c.ListenPeer = ":0" }, []string{"PeerTLS"}},
		"listening without port":   {func(c *embed.Config) { c.ListenPeer = "127.0.0.1" }, []string{"ListenPeer"}},
		"a wildcard of one": {func(c *embed.Config) {
			c.InitialCluster, c.Standalone, c.ListenPeer, c.Insecure = nil, true, "0.0.0.0:0", true
		}, []string{"InitialCluster"}},
		"no certificate":           {func(c *embed.Config) { c.PeerTLS = &tls.Config{} }, []string{"PeerTLS"}},
		"ticks too short":          {func(c *embed.Config) { c.TickInterval = time.Microsecond }, []string{"TickInterval"}},
		"too few ticks":            {func(c *embed.Config) { c.ElectionTicks = 2 }, []string{"ElectionTicks"}},
		"a request time-out below": {func(c *embed.Config) { c.RequestTimeout = -1 }, []string{"RequestTimeout"}},
		"a limit":                  {func(c *embed.Config) { c.Limits.LockWaiters = -1 }, []string{"Limits.LockWaiters"}},
		"all at once": {func(c *embed.Config) {
			c.DataDir, c.InitialCluster["n3"], c.ElectionTicks, c.Limits.Pending = "", "n3.example:1", 1, -1
			c.InitialCluster["n2"] = "192.0.2.1:1"
		}, []string{"DataDir", "ElectionTicks", "Limits.Pending", "PeerTLS"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			cfg := embed.Config{Name: "n1", DataDir: dir, InitialCluster: three(), ListenPeer: "127.0.0.1:0"}
			test.change(&cfg)
			m, err := embed.Open(cfg)
			if err == nil {
				_ = m.Close()
				t.Fatal("opened")
			}
			got := faultsOf(err)
			slices.Sort(got)
			if got = slices.Compact(got); !slices.Equal(got, test.fields) {
				t.Errorf("error names %q, want %q: %v", got, test.fields, err)
			}
			if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the data directory is there: %v", err)
			}
		})
	}
}

// Only a program with cgo can use a port after a space. Refusing it would stop those that do.
func TestOpenIgnoresSpacesAroundAPort(t *testing.T) {
	t.Parallel()
	const spaced = "127.0.0.1: 0 "
	cfg := embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, InitialCluster: map[string]string{"n1": spaced}}
	if openMember(t, cfg); cfg.InitialCluster["n1"] != spaced {
		t.Errorf("Open has changed the caller's map: %q", cfg.InitialCluster)
	}
}

func TestOpenNamesEveryMemberThatIsWrong(t *testing.T) {
	t.Parallel()
	cfg := embed.Config{Name: "n1", DataDir: t.TempDir(), InitialCluster: map[string]string{
		"n1": "127.0.0.1:1", "n2": "192.0.2.2:1", "n3": "192.0.2.3:1", "n4": "nowhere",
	}}
	_, err := embed.Open(cfg)
	if err == nil {
		t.Fatal("opened")
	}
	for _, word := range []string{"n2", "n3", "n4", "192.0.2.3:1"} {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("error does not name %q: %v", word, err)
		}
	}
	for range 20 {
		if _, again := embed.Open(cfg); again == nil || again.Error() != err.Error() {
			t.Fatalf("the same faults in other words:\n%v\n%v", err, again)
		}
	}
}

func TestOpenClosesTheListenerOfARefusedConfig(t *testing.T) {
	t.Parallel()
	full := newSite(t, "n1")
	full.start("n1")
	for name, cfg := range map[string]embed.Config{
		"no mode":           {Name: "n1"},
		"a fault":           {Standalone: true},
		"a fault of limits": {Name: "n1", DataDir: t.TempDir(), Standalone: true, Limits: raftlock.Limits{Locks: -1}},
		"a full directory":  {Name: "n1", DataDir: filepath.Join(full.dir, "n1")},
		"an address too":    {Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenPeer: "127.0.0.1:0"},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		cfg.PeerListener = l
		if m, err := embed.Open(cfg); err == nil {
			_ = m.Close()
			t.Errorf("%s: opened", name)
		}
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("%s: the listener is still open: %v", name, err)
		}
	}
}

func TestOpenWhenTheAddressIsTaken(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	taken := s.held["n1"].Addr().String()
	cfg := s.config("n2")
	_ = cfg.PeerListener.Close()
	cfg.PeerListener, cfg.ListenPeer = nil, taken
	if m, err := embed.Open(cfg); err == nil {
		_ = m.Close()
		t.Fatal("opened")
	} else if !strings.Contains(err.Error(), taken) {
		t.Errorf("error does not name %s: %v", taken, err)
	}
	cfg.ListenPeer = "127.0.0.1:0"
	openMember(t, cfg) // the directory is free again
}

// Insecure is the word that a reader of the configuration stumbles over.
func TestOpenInsecureOnAnyNetwork(t *testing.T) {
	t.Parallel()
	m := openMember(t, embed.Config{
		Name: "n1", DataDir: t.TempDir(), InitialCluster: map[string]string{"n1": "192.0.2.1:7101"},
		ListenPeer: ":0", Insecure: true, Standalone: true, TickInterval: tick,
	})
	awaitReady(t, "n1", m)
}

func TestParseCluster(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]map[string]string{
		"n1=h:1":                  {"n1": "h:1"},
		"n1=h:1,n2=[::1]:2":       {"n1": "h:1", "n2": "[::1]:2"},
		" n1 = h:1 ,\n\tn2=h:2\n": {"n1": "h:1", "n2": "h:2"},
		"n1=h:1,":                 {"n1": "h:1"},
		"n1=h:1\r\nn2=h:2":        {"n1": "h:1", "n2": "h:2"},
		`"n1=h:1,n2=h:2"`:         {"n1": "h:1", "n2": "h:2"},
		"n1=h:http":               {"n1": "h:http"},
		"n1=h: 1,n2=[::1]:\t2":    {"n1": "h:1", "n2": "[::1]:2"},
		"a=b=c:1":                 {"a": "b=c:1"},

		"":                nil,
		",":               nil,
		"n1=h:221230":     nil,
		"n1=h:22123/":     nil,
		"n1=h:1,n2=H:1":   nil,
		"n1":              nil,
		"n1=":             nil,
		"=h:1":            nil,
		" =h:1":           nil,
		"n1=h":            nil,
		"n1=h:":           nil,
		"n1=::1":          nil,
		"n1=h:1,n1=h:2":   nil,
		"n1=h:1, n1 =h:2": nil,
		"n1=h:1;n2=h:2":   nil,
	} {
		got, err := embed.ParseCluster(text)
		if (err == nil) != (want != nil) || !maps.Equal(got, want) {
			t.Errorf("ParseCluster(%q) = %v, %v; want %v", text, got, err, want)
		}
		read := fmt.Sprintf("%q", text)
		if text == "" || text == "," {
			read = "the list of members is empty: give one like n1="
		}
		if err != nil && !strings.Contains(err.Error(), read) {
			t.Errorf("ParseCluster(%q) does not say what it read: %v", text, err)
		}
	}
}

// What is read can be written, and reads the same again.
func FuzzParseCluster(f *testing.F) {
	for _, seed := range []string{"", "n1=h:1", "n1=127.0.0.1:7101,n2=[::1]:7102", " a = b:c ,d=e:f", "a=b=c:1", "n1=h:,=", "n1=h:1,n1=h:1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		cluster, err := embed.ParseCluster(text)
		if err != nil {
			if cluster != nil {
				t.Fatalf("%v beside %v", cluster, err)
			}
			return
		}
		if len(cluster) == 0 {
			t.Fatal("no member, no error")
		}
		var parts []string
		for name, addr := range cluster {
			_, port, err := net.SplitHostPort(addr)
			if name == "" || err != nil || port == "" {
				t.Fatalf("took member %q at %q: %v", name, addr, err)
			}
			parts = append(parts, name+"="+addr)
		}
		again, err := embed.ParseCluster(strings.Join(parts, ","))
		if err != nil || !maps.Equal(again, cluster) {
			t.Fatalf("%q reads as %v, that as %v, %v", text, cluster, again, err)
		}
	})
}

func TestAddMemberRefusesAnAddressThatCannotBeDialled(t *testing.T) {
	t.Parallel()
	for _, insecure := range []bool{false, true} {
		s := newSite(t, "n1")
		s.adjust = func(c *embed.Config) { c.Insecure = insecure }
		node := s.start("n1")["n1"].Node()
		for _, addr := range []string{"127.0.0.1:99999", "127.0.0.1:4294967376", "127.0.0.1: 7101", "127.0.0.1:+80", "127.0.0.1:0", "127.0.0.1:", "127.0.0.1"} {
			if err := node.AddMember(t.Context(), "n2", addr); !errors.Is(err, client.ErrInvalidArgument) {
				t.Errorf("%s, Insecure %v: %v", addr, insecure, err)
			}
		}
	}
}

// Members would dial the address in plain text. Whoever answers there could end all of them.
func TestAddMemberNeedsTLSAsTheConfigurationDoes(t *testing.T) {
	t.Parallel()
	const wildcard = "0.0.0.0:1" // it is no loopback address, and a dial stays on this machine
	for name, test := range map[string]struct {
		adjust func(*embed.Config)
		want   error
	}{
		"plain":    {nil, client.ErrInvalidArgument},
		"Insecure": {func(c *embed.Config) { c.Insecure = true }, nil},
		"TLS":      {func(c *embed.Config) { c.PeerTLS = certtest.NewCA(t, "ca").Mutual(t, "n1") }, nil},
	} {
		s := newSite(t, "n1")
		s.adjust = test.adjust
		if err := s.start("n1")["n1"].Node().AddMember(t.Context(), "n2", wildcard); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		} else if err != nil && !strings.Contains(err.Error(), "without TLS only loopback addresses are allowed") {
			t.Errorf("%s: %q does not say why", name, err)
		}
	}
}

func TestClientConfigFaults(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	for fault, change := range map[string]func(*embed.Config){
		"config: ClientTLS: is required to listen at 10.1.2.3:7001": func(c *embed.Config) { c.ListenClient = "10.1.2.3:7001" },
		"config: ClientTLS: is required to listen at :7001":         func(c *embed.Config) { c.ListenClient = ":7001" },
		"config: ClientTLS: has no certificate":                     func(c *embed.Config) { c.ClientTLS = new(tls.Config) },
		"config: ListenClient: address nowhere: missing port":       func(c *embed.Config) { c.ListenClient = "nowhere" },
		"config: ListenClient: is set, and so is ClientListener": func(c *embed.Config) {
			c.ListenClient, c.ClientListener = "127.0.0.1:0", l
		},
		"config: AdvertiseClient: clients cannot connect to 0.0.0.0:7001": func(c *embed.Config) { c.AdvertiseClient = "0.0.0.0:7001" },
		"config: AdvertiseClient: address a: missing port":                func(c *embed.Config) { c.AdvertiseClient = "a" },
	} {
		cfg := embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, TickInterval: 1} // one fault more
		change(&cfg)
		m, err := embed.Open(cfg)
		if err == nil {
			_ = m.Close()
			t.Errorf("opened, want %q", fault)
			continue
		}
		for _, want := range []string{fault, "config: TickInterval: "} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("error %q does not say %q", err, want)
			}
		}
	}
	if _, err := l.Accept(); err == nil {
		t.Error("the listener that was given is still open")
	}
}

// Three instances that name no other member would be three clusters, and each would
// grant the same locks.
func TestClusterOfOneMustBeAskedFor(t *testing.T) {
	t.Parallel()
	for name, cluster := range map[string]map[string]string{
		"no members": nil, "itself only": {"n1": "127.0.0.1:0"},
	} {
		cfg := embed.Config{Name: "n1", DataDir: filepath.Join(t.TempDir(), "data"), InitialCluster: cluster, TickInterval: tick}
		m, err := embed.Open(cfg)
		if err == nil {
			_ = m.Close()
			t.Fatalf("%s: opened", name)
		}
		for _, says := range []string{"config: ", "InitialCluster", "Standalone"} {
			if !strings.Contains(err.Error(), says) {
				t.Errorf("%s: the error does not say %q: %v", name, says, err)
			}
		}
		if _, err := os.Stat(cfg.DataDir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: the data directory is there: %v", name, err)
		}

		cfg.Standalone = true
		m = openMember(t, cfg)
		awaitReady(t, "n1", m)
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		cfg.Standalone = false // the directory says it now
		awaitReady(t, "n1", openMember(t, cfg))
	}
}

// What an attempt with other members has left does not become a cluster of one.
func TestLeftoverOfAFirstStartIsNoClusterOfOne(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	if err := s.open("n1").Close(); err != nil { // n2 never came
		t.Fatal(err)
	}
	cfg := s.config("n1")
	cfg.InitialCluster = nil
	if m, err := embed.Open(cfg); err == nil {
		_ = m.Close()
		t.Fatal("opened")
	} else if !strings.Contains(err.Error(), "no mode is set") {
		t.Error(err)
	}
}
