//go:build !windows

package connect

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/internal/adapter/localsocket"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// placeWith returns a private directory in which instances send these greetings.
func placeWith(t *testing.T, instances ...localsocket.Greeting) string {
	place, err := os.MkdirTemp("", "") // t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(place) })
	for _, greeting := range instances {
		l, err := localsocket.Listen([]string{place})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				_ = errors.Join(greeting.Send(conn), conn.Close())
			}
		}()
	}
	return place
}

func TestCommandChoosesItsCluster(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	type instances = []localsocket.Greeting
	var (
		billing  = localsocket.Greeting{Arbiter: "billing", Instance: "b1", Location: "x", Cluster: "1", Address: "127.0.0.1:1"}
		starting = localsocket.Greeting{Arbiter: "billing", Instance: "b2", Location: "x", Address: "127.0.0.1:2"}
		staging  = localsocket.Greeting{Arbiter: "billing", Instance: "s1", Location: "y", Cluster: "2", Address: "127.0.0.1:3"}
		shop     = localsocket.Greeting{Arbiter: "shop", Instance: "s2", Location: "z", Cluster: "3", Address: "127.0.0.1:4", Listens: server.Addr().String()}
	)
	for name, c := range map[string]struct {
		running            instances
		serverIsUp         bool
		args, secret, want string
	}{
		"no instance":                           {want: "plain " + defaultEndpoint},
		"one cluster":                           {running: instances{starting, billing, starting}, want: "socket 127.0.0.1:1"},
		"a server at the default":               {running: instances{billing, staging}, serverIsUp: true, want: "plain " + defaultEndpoint},
		"the instance is that":                  {running: instances{billing, shop}, serverIsUp: true, want: "socket 127.0.0.1:4"},
		"given endpoints":                       {running: instances{billing}, args: "--endpoints " + defaultEndpoint, want: "plain " + defaultEndpoint},
		"given credentials":                     {running: instances{billing}, secret: secret.New(), want: "TLS 127.0.0.1:1"},
		"credentials and a server":              {running: instances{billing}, secret: secret.New(), serverIsUp: true, want: "TLS " + defaultEndpoint},
		"credentials, and the instance is that": {running: instances{shop}, secret: secret.New(), serverIsUp: true, want: "TLS " + defaultEndpoint},
		"several clusters":                      {running: instances{billing, shop}, want: "billing  b1        1        \nshop     s2"},
		"chosen by the arbiter":                 {running: instances{billing, starting, shop}, serverIsUp: true, args: "--local billing", want: "socket 127.0.0.1:1"},
		"an ambiguous name":                     {running: instances{billing, staging}, args: "--local billing", want: "several clusters"},
		"chosen by an instance":                 {running: instances{billing, staging}, args: "--local s1", want: "socket 127.0.0.1:3"},
		"an unknown name":                       {running: instances{billing}, args: "--local shop", want: `has the name "shop"`},
		"a name without instances":              {serverIsUp: true, args: "--local shop", want: noLocalInstance},
		"a name beside endpoints":               {running: instances{billing}, args: "--local billing --endpoints 127.0.0.1:9", want: "cannot be used with"},
	} {
		t.Setenv(SecretVariable, c.secret)
		flags, cmd := new(Flags), new(cobra.Command)
		cmd.SetContext(t.Context())
		flags.Register(cmd)
		flags.RegisterLocal(cmd)
		place := placeWith(t, c.running...)
		flags.local.places, flags.local.server = func() []string { return []string{place} }, testport.Reserve(t)
		if c.serverIsUp {
			flags.local.server = server.Addr().String()
		}
		if err := cmd.ParseFlags(strings.Fields(c.args)); err != nil {
			t.Fatal(err)
		}
		if got := describeConfig(flags); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func describeConfig(flags *Flags) string {
	cfg, err := flags.Config()
	switch {
	case err != nil:
		return err.Error()
	case cfg.TLS != nil:
		return fmt.Sprint("TLS ", cfg.Endpoints[0])
	case len(cfg.DialOptions) > 0:
		return fmt.Sprint("socket ", cfg.Endpoints[0])
	}
	return fmt.Sprint("plain ", cfg.Endpoints[0])
}
