package connect

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/adapter/localsocket"
)

// greetLimit is how long an instance on this machine may take to say who it is.
const greetLimit = 10 * time.Second

// localSearch finds the instance that a command uses if it has no endpoints.
type localSearch struct {
	cmd    *cobra.Command
	name   string          // of --local
	places func() []string // it reads directories, so only a command that searches calls it
	server string          // the default endpoint
	inUse  bool            // useSocket was called
}

// RegisterLocal lets a command without --endpoints use an instance on this machine. It is not for
// commands that take locks: while their server is down, they would take them in another cluster.
func (c *Flags) RegisterLocal(cmd *cobra.Command) {
	c.local = &localSearch{cmd: cmd, places: localsocket.AllPlaces, server: defaultEndpoint}
	cmd.Flags().StringVar(&c.local.name, "local", "", "`name` of the arbiter or of an instance, to choose among several clusters on this machine")
}

// choose returns nil if the command uses --endpoints, or their default.
func (s *localSearch) choose(timeout time.Duration, hasCredentials bool) (*localsocket.Instance, error) {
	endpoints := s.cmd.Flags().Lookup("endpoints")
	if endpoints.Changed && s.name != "" {
		return nil, exit.Misuse("--local cannot be used with --endpoints or RAFTLOCK_ENDPOINTS")
	}
	prefersDefault := hasCredentials && s.name == ""
	if endpoints.Changed || prefersDefault && acceptsConnections(s.server) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(s.cmd.Context(), min(timeout, greetLimit))
	defer cancel()
	found := localsocket.Find(ctx, s.places())
	if err := s.cmd.Context().Err(); err != nil {
		return nil, err
	}
	candidates := slices.DeleteFunc(slices.Clone(found), func(in localsocket.Instance) bool { return !s.isCandidate(in) })
	if s.name == "" && len(candidates) == 0 {
		if len(found) == 0 || acceptsConnections(s.server) {
			return nil, nil
		}
		candidates = found
	}
	endpoints.Changed = true // so that no error blames the default
	return s.onlyCluster(candidates, found)
}

// isCandidate reports whether --local names the instance. Without that flag, it reports whether
// the instance is the server at the default endpoint.
func (s *localSearch) isCandidate(in localsocket.Instance) bool {
	if s.name != "" {
		return in.Arbiter == s.name || in.Instance == s.name
	}
	_, port, _ := net.SplitHostPort(s.server)
	return slices.Contains([]string{s.server, "0.0.0.0:" + port, "[::]:" + port}, in.Listens)
}

func acceptsConnections(address string) bool {
	conn, err := net.DialTimeout("tcp", address, SilentAfter)
	if err != nil {
		failed, ok := errors.AsType[net.Error](err)
		return ok && failed.Timeout() // a server whose backlog is full
	}
	_ = conn.Close() // nothing was sent
	return true
}

// onlyCluster returns one of the candidates, if they all belong together. Its errors list all that were found.
func (s *localSearch) onlyCluster(candidates, found []localsocket.Instance) (*localsocket.Instance, error) {
	switch {
	case len(found) == 0:
		return nil, exit.New(exit.NoCluster, errors.New(noLocalInstance))
	case len(candidates) == 0:
		return nil, exit.Misuse("--local: no cluster or instance on this machine has the name %q; these run here:\n%s", s.name, listInstances(found))
	}
	// An instance that has found its cluster can answer more than one that is starting.
	chosen := slices.MaxFunc(candidates, func(a, b localsocket.Instance) int { return cmp.Compare(len(a.Cluster), len(b.Cluster)) })
	isOther := func(in localsocket.Instance) bool { return in.Path != chosen.Path && !in.SameCluster(chosen.Greeting) }
	switch {
	case slices.ContainsFunc(candidates, isOther):
		return nil, exit.Misuse("several clusters run on this machine: choose one with --local and the name of its arbiter or of an instance\n%s", listInstances(candidates))
	case chosen.Err != nil:
		return nil, exit.New(exit.NoCluster, errors.New("cannot use the instance at "+view.Harmless(chosen.Path+": "+chosen.Err.Error())))
	}
	return &chosen, nil
}

const noLocalInstance = "no instance of this user was found on this machine: run the command as the user of the service, or pass --endpoints"

const noLocalSearch = "this command does not look for an instance on this machine: if your service has an arbiter, " +
	"give it a secret of your own (docs/guides/security.md), and pass --secret-file, and its peer addresses as --endpoints"

// NameLocal adds to the error of a command that has found no cluster at the default endpoint whether it has
// looked for an instance, too, and how to reach one.
func NameLocal(cmd *cobra.Command, err error) error {
	u, ok := errors.AsType[unreached](err)
	if endpoints := cmd.Flags().Lookup("endpoints"); !ok || endpoints == nil || endpoints.Changed {
		return err
	}
	advice := noLocalInstance
	if cmd.Flags().Lookup("local") == nil {
		advice = noLocalSearch
	}
	return exit.New(exit.NoCluster, errors.New(strings.Replace(err.Error(), u.Error(), u.Error()+"; "+advice, 1)))
}

func listInstances(instances []localsocket.Instance) string {
	var rows [][]string
	for _, in := range instances {
		if in.Err != nil {
			in.Program = in.Path + ": " + in.Err.Error()
		}
		rows = append(rows, []string{view.OrDash(in.Arbiter), view.OrDash(in.Instance), view.OrDash(in.Cluster), in.Program})
	}
	slices.SortFunc(rows, slices.Compare)
	var text strings.Builder
	_ = view.Table(&text, append([][]string{{"ARBITER", "INSTANCE", "CLUSTER", "PROGRAM"}}, rows...)) // a Builder does not fail
	return strings.TrimSuffix(text.String(), "\n")
}

// useSocket sends all calls through the instance's socket. If that instance ends, as it may under
// raftlock top, another of its cluster takes its place.
func (s *localSearch) useSocket(cfg *client.Config, chosen *localsocket.Instance) {
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		conn, _, err := localsocket.Dial(ctx, chosen.Path)
		if err == nil {
			return conn, nil
		}
		for _, in := range localsocket.Find(ctx, s.places()) {
			if in.SameCluster(chosen.Greeting) {
				conn, _, err = localsocket.Dial(ctx, in.Path)
				break
			}
		}
		return conn, err
	}
	cfg.Endpoints, cfg.NoLookup = []string{chosen.Address}, true
	cfg.DialOptions, s.inUse = []grpc.DialOption{grpc.WithContextDialer(dial)}, true
}

// UsesSocket reports whether Config has chosen an instance's socket.
func (c *Flags) UsesSocket() bool { return c.local != nil && c.local.inUse }
