package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
)

// connection is how a command finds its cluster.
type connection struct {
	endpoints             []string // each is a list; pflag's StringSlice would read only its first line
	secure, insecure      bool
	ca, cert, key, server string
	timeout               time.Duration // of each call; 0 is the client's own
}

// register adds the flags; each can come from the environment too.
func (c *connection) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&c.endpoints, "endpoints", []string{"127.0.0.1:7001"}, "client `addresses` of all members: host:port,host:port,...")
	f.BoolVar(&c.secure, "tls", false, "use TLS; implied by --ca, --cert and --server-name")
	f.StringVar(&c.ca, "ca", "", "PEM `file` with the CA of the members' certificates; default: the system's CAs")
	f.StringVar(&c.cert, "cert", "", "PEM `file` with your client certificate")
	f.StringVar(&c.key, "key", "", "PEM `file` with the key of --cert")
	f.StringVar(&c.server, "server-name", "", "`name` that members' certificates must have; default: the endpoint's host")
	f.BoolVar(&c.insecure, "insecure", false, "allow connections without TLS to other machines")
	fromEnvironment(cmd, "endpoints", "tls", "ca", "cert", "key", "server-name", "insecure")
}

// registerTimeout adds the bound of a command that makes a call or two.
func (c *connection) registerTimeout(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&c.timeout, "timeout", 10*time.Second, "how long to wait for an answer of the cluster")
	fromEnvironment(cmd, "timeout")
}

// config is a client's configuration for all endpoints.
func (c *connection) config() (client.Config, error) {
	cfg := client.DefaultClientConfig()
	if c.timeout < 0 {
		return client.Config{}, misuse("--timeout %v must not be negative", c.timeout)
	} else if c.timeout > 0 {
		cfg.RequestTimeout = c.timeout
	}
	separates := func(r rune) bool { return r == ',' || r == '\n' || r == '"' } // Docker's --env-file keeps quotes
	for endpoint := range strings.FieldsFuncSeq(strings.Join(c.endpoints, ","), separates) {
		if endpoint = strings.TrimSpace(endpoint); endpoint != "" {
			cfg.Endpoints = append(cfg.Endpoints, endpoint)
		}
	}
	if len(cfg.Endpoints) == 0 {
		return client.Config{}, misuse("--endpoints names no member: give host:port, or several, separated by commas")
	}
	if c.secure || c.ca != "" || c.cert != "" || c.key != "" || c.server != "" {
		err := c.setTLS(&cfg)
		return cfg, err
	}
	for _, endpoint := range cfg.Endpoints {
		if !c.insecure && !isLoopback(endpoint) {
			return client.Config{}, misuse("%s is on another machine, and the connection would not be encrypted: use --tls or --ca, or --insecure if the network can be trusted", endpoint)
		}
	}
	return cfg, nil
}

// setTLS puts the flags of TLS into a client's configuration.
func (c *connection) setTLS(cfg *client.Config) error {
	if c.insecure {
		return misuse("--insecure means no TLS, but other flags ask for it")
	}
	if (c.cert == "") != (c.key == "") {
		return misuse("--cert and --key belong together")
	}
	cfg.TLS = &tls.Config{ServerName: c.server, MinVersion: tls.VersionTLS12}
	cfg.TLSFiles = client.TLSFiles{Cert: c.cert, Key: c.key, CA: c.ca}
	return checkFiles("--", cfg.TLSFiles)
}

// dial makes a client, which connects when it is used.
func (c *connection) dial() (client.Client, error) {
	cfg, err := c.config()
	if err != nil {
		return nil, err
	}
	return dial(cfg)
}

func dial(cfg client.Config) (client.Client, error) {
	locks, err := client.Dial(cfg)
	if fault, ok := errors.AsType[*client.ValidationError](err); ok {
		return nil, misuse("--endpoints: %v %s", fault.Value, fault.Message)
	}
	if err != nil {
		return nil, misuse("%w", err)
	}
	return locks, nil
}

// explain says what the user can do about an error of a client.
func explain(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, client.ErrInvalidArgument), errors.Is(err, client.ErrInvalidTTL):
		return misuse("the cluster refuses this: %s", reason(err))
	case notAdmitted(err): // an unknown outcome makes it ErrUnavailable, too
	case errors.Is(err, client.ErrUnavailable):
		return &exit{exitNoCluster, fmt.Errorf("no member can be reached: %s; see --endpoints, and `raftlock serve` starts a member", reason(err))}
	case errors.Is(err, client.ErrLeaderUnavailable):
		return &exit{exitNoCluster, fmt.Errorf("the cluster has no leader: %s; a majority must be up, and `raftlock status` shows who is", reason(err))}
	case errors.Is(err, client.ErrTimeout):
		return noAnswer(reason(err))
	}
	return errors.New(reason(err))
}

// noAnswer is the error of a call that has run out of time. A member may hang, or wait for a leader.
func noAnswer(why string) error {
	return &exit{exitNoCluster, fmt.Errorf("no answer from the cluster: %s; a majority must be up, and `raftlock status` shows who is", why)}
}

// notAdmitted reports whether a member has answered, and has not admitted the caller.
func notAdmitted(err error) bool {
	return errors.Is(err, client.ErrPermissionDenied) || errors.Is(err, client.ErrRateLimit)
}

// dialling is how gRPC tells that a connection could not be made; the address
// stands before it already.
var dialling = regexp.MustCompile(`connection error: desc = "transport: Error while dialing: (?:dial tcp \S+: )?(?:connect: )?([^"]*)"`)

// hungUp is what gRPC says when a member closes a connection that does not begin as it
// expects.
var hungUp = regexp.MustCompile(`connection error: desc = "error reading server preface: (EOF|[^"]*connection reset by peer)"`)

// unconnected is how gRPC wraps any other reason why it has no connection.
var unconnected = regexp.MustCompile(`connection error: desc = ("(?:[^"\\]|\\.)*")`)

// statusPrefix is what gRPC puts before the text of a status.
var statusPrefix = regexp.MustCompile(`rpc error: code = \S+ desc = `)

// withoutGRPC takes gRPC's wrappings off a text.
func withoutGRPC(text string) string {
	text = hungUp.ReplaceAllString(text, "the member closed the connection: if it uses TLS, give --ca or --tls")
	text = dialling.ReplaceAllString(text, "$1")
	text = unconnected.ReplaceAllStringFunc(text, func(wrapped string) string {
		why, err := strconv.Unquote(unconnected.FindStringSubmatch(wrapped)[1])
		if err != nil {
			return wrapped
		}
		return harmless(strings.TrimPrefix(why, "transport: ")) // it may have names from a stranger's certificate
	})
	return statusPrefix.ReplaceAllString(text, "")
}

// reason is what a client's error says, without what is for programs.
func reason(err error) string {
	if e, ok := errors.AsType[*client.ClientError](err); ok {
		return reason(e.Err) // a timeout may wrap the error of its last attempt
	}
	text := err.Error()
	for _, known := range []error{client.ErrUnavailable, client.ErrLeaderUnavailable} { // which the caller has said
		text = strings.TrimPrefix(text, known.Error()+": ")
	}
	return withoutGRPC(text)
}

func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return true // which is refused elsewhere
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
