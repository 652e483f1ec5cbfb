package embed

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/logname"
	"github.com/raftlock/raftlock/internal/base/parse"
	"github.com/raftlock/raftlock/internal/base/secret"
)

// Config describes one instance. Most services set only DataDir, Join, Secret, Logger and perhaps
// Ephemeral, and get most of those from [ConfigFromEnv]. [Settings] has each field's variable and flag.
//
// [Settings]: https://github.com/raftlock/raftlock/blob/main/docs/reference/settings.md
type Config struct {
	// --- Every instance ---
	//
	// DataDir is this instance's own directory, and is required. It is made if it is missing.
	// With Join, it may go with its instance: see Ephemeral. In the other modes it must last:
	// see raftlock.ErrDiskLost, and Readmit.
	// A relative path counts from the working directory at the start.
	//
	// Keep its mode at 0700: a user who can read it can lock it, so that the member cannot start.
	// Stop a member before you replace its directory. Otherwise closing it can end the next member there.
	DataDir string
	// Name is unique in the cluster: 1 to 64 bytes of UTF-8 without control characters. With Join,
	// the default is the host name and a random suffix. Otherwise it is required, and must not change.
	Name string
	// ClusterName keeps clusters apart that reach each other by mistake; all
	// members give the same. Default "raftlock".
	ClusterName string
	// Logger gets what an operator wants to know. nil is silent.
	Logger *slog.Logger

	// --- The mode: set one of these ---
	//
	// Join lets the cluster choose its voters among any number of instances.
	// It is a DNS name that lists all instances, or their addresses, each as host:port. An entry
	// may be a list with commas. Off the loopback interface, it needs Secret or PeerTLS.
	//
	// At the first start, instances wait for `raftlock init`, unless AutoInit is set.
	Join []string
	// Standalone makes a cluster of one member. Without it, Open refuses an
	// InitialCluster that names no other member: three instances started like that
	// would be three clusters, and each would grant the same locks. Only the first
	// start needs it. Remove it when the cluster gets a second member: on an empty
	// DataDir it would make another cluster.
	//
	// Give it its own ClusterName and CA. If a larger cluster of the same name takes this address
	// for that of its own member with this Name, this member ends with raftlock.ErrDiskLost, and
	// needs a restart. Anybody with a server certificate of its CA can imitate that.
	Standalone bool
	// InitialCluster names every member of the first start and the address
	// where its peers reach it, host:port. At a restart the names must be the
	// same, or those of the present members. The addresses may change.
	//
	// An instance whose Name is not among them is a non-member, and calls the members.
	// That needs ListenClient (or ClientListener, or AdvertiseClient) in the
	// configuration of all instances. See Member.IsMember. A non-member refuses to start if an
	// address has no host, such as ":7101".
	InitialCluster map[string]string

	// --- With Join ---
	//
	// Ephemeral says that DataDir goes with this instance, as a pod's emptyDir does.
	// At Close, such a voter waits for a successor. After 4 s, or half of a LeaveTimeout that is set,
	// it gives its seat up without one, down to one voter. Instances without Ephemeral are preferred as voters.
	Ephemeral bool
	// Zone names what can fail together with this instance. Voters are spread over zones.
	Zone string
	// Voters is 3 or 5. Default 3. The leader's value counts.
	Voters int
	// VoterGrace is how long a voter may be silent before it is replaced. Default 10 s.
	VoterGrace time.Duration
	// LeaveTimeout is how long Close waits for the successor of a voter. Default 20 s.
	LeaveTimeout time.Duration
	// AdvertisePeer is where other instances reach this one. Default: the address that it listens
	// at, or its IP address on the route to the others.
	AdvertisePeer string
	// AutoInit founds a cluster when all addresses behind Join answer, they are at least three
	// instances, and none has ever met a cluster. It is safe only if Join lists every instance that
	// still runs. Otherwise a partition can make two clusters.
	AutoInit bool
	// InitPause is required with AutoInit. A new cluster grants nothing for so long, because
	// holders of a lost one may still work. Give the longest TTL that your programs use.
	InitPause time.Duration

	// --- With InitialCluster ---
	//
	// Readmit lets a member that has lost its disk come back by itself, under a new id, if a
	// majority is up. Set it on all members. Without TLS between them, whoever has a stopped
	// member's address can take its place. The leader takes one member at a time, and each name at
	// most once a minute. It logs a warning.
	Readmit bool

	// --- TLS from a secret ---
	//
	// Secret replaces all certificate files. Make it with `raftlock secret`.
	// Both ports then require TLS 1.3 and a certificate. Authorize does not apply to callers
	// that have the secret. To rotate it, give several, separated by commas: the first one
	// signs, and all are trusted.
	Secret string
	// CertificateHosts adds host names or IP addresses to the certificate that Secret makes, such as
	// that of a load balancer. HTTPS callers need them. An entry may be a list with commas, and a
	// name may begin with "*.".
	CertificateHosts []string

	// --- TLS from your own certificates, or none ---
	//
	// PeerTLS encrypts what goes between members; it is used to listen and to
	// dial. Set ClientAuth to RequireAndVerifyClientCert: whoever is accepted
	// at this port can take any lock. Without TLS only addresses of
	// the loopback interface are allowed, unless Insecure is set.
	PeerTLS *tls.Config
	// PeerTLSFiles does the same with files, which are read again when they change.
	// All three are required. They replace the certificates and CAs of PeerTLS,
	// which may be nil.
	PeerTLSFiles TLSFiles
	// PeerCheck says what a peer's certificate must name. Default: PeerCheckHost.
	PeerCheck PeerCheck
	// ClientTLS encrypts what goes between this member and its clients. Set
	// ClientAuth to require certificates of them: without Authorize, whoever is
	// accepted can take any lock. Without TLS only addresses of the loopback interface are
	// allowed, unless Insecure is set. Callbacks such as VerifyConnection must not wait for
	// the network. Only a few handshakes run at a time, so a slow one delays the others.
	ClientTLS *tls.Config
	// ClientTLSFiles does the same with files, which are read again when they change.
	// They replace the certificates and CAs of ClientTLS, which may be nil.
	ClientTLSFiles TLSFiles
	// Insecure allows peers and clients without TLS on any network. With Join, peers on other
	// machines still need Secret or PeerTLS.
	Insecure bool

	// --- Addresses ---
	//
	// ListenPeer is where this member listens for its peers, host:port; port 0
	// picks one (see Member.PeerAddr). Default: the port of AdvertisePeer or else of Join, or this
	// member's address in InitialCluster; in a cluster of one a port of the loopback interface.
	ListenPeer string
	// PeerListener is listened on instead of ListenPeer. The member owns it
	// from the call on, whatever comes of it. If it fails for good, the member
	// keeps its connections, and HealthHandler and the status page warn.
	// After most system errors, the member only logs and keeps accepting.
	PeerListener net.Listener
	// ListenClient is where this member serves programs that do not embed,
	// host:port, over gRPC; port 0 picks one (see Member.ClientAddr). If it is empty,
	// the peer port serves them with Join, unless only the peers have TLS. In the other
	// modes, no port does.
	ListenClient string
	// ClientListener is listened on instead of ListenClient. The member owns it
	// from the call on, whatever comes of it.
	ClientListener net.Listener
	// AdvertiseClient is the address, host:port, at which this member serves
	// programs that do not embed, as it is told to the other members and, while
	// it leads, to clients. Default: the address that is listened on; when that
	// is of all interfaces, with the host of AdvertisePeer, or this member's host in
	// InitialCluster. Set it where clients reach the member by another name or port,
	// and with Member.RegisterService.
	AdvertiseClient string

	// --- Permissions ---
	//
	// Authorize says who makes a call over the network, and what this caller may do:
	// see package access. It also guards Member.RegisterService. If it is nil, whoever
	// can connect may do everything. Give all members the same. Calls in this process
	// (Member.Client) are never checked.
	Authorize access.Func
	// Audit gets a line for each forced release, change of the members, and refused
	// call that comes over the network. If it is nil, Logger gets them. It must not block:
	// these calls wait for their lines. No forced release is left out. So without Authorize,
	// whoever can connect can make the log grow fast.
	Audit *slog.Logger
	// ServeMembers lets clients see and change who belongs to the cluster (the
	// gRPC service raftlock.Members), beside taking locks. Off by default: whoever
	// is accepted could then take the cluster apart.
	ServeMembers bool
	// PageRelease lets the page of Member.StatusHandler release locks by force. With
	// Authorize, the caller also needs the permission for that.
	PageRelease bool

	// --- Memory and limits ---
	//
	// Memory is about how many bytes this member may use, at least 64 MiB. It lowers the defaults
	// of Limits and Snapshots, and the room for clients.
	// Give all members the same. Also set GOMEMLIMIT for your whole process, or garbage can
	// double the figure. Zero keeps the defaults, with which a full table needs several GiB.
	Memory int64
	// Limits bound what callers may ask; those of the leader count.
	Limits raftlock.Limits
	// Snapshots bound the log, on disk and in memory. With the zero value, the log
	// follows the size of the lock table.
	Snapshots raftlock.Snapshots

	// --- Timing ---
	//
	// TickInterval is the unit of raft's time. Default 50 ms; 1 ms to 1 min.
	TickInterval time.Duration
	// ElectionTicks is how many ticks without a leader make a member campaign.
	// A leader is heard five times in it, or at every tick if it has fewer
	// than ten. Default 10; 3 to 1000.
	ElectionTicks int
	// RequestTimeout bounds a call that waits for its commit, not counting the
	// time in a lock's queue. Default 30 s, at least 10 ms.
	RequestTimeout time.Duration

	// --- gRPC ---
	//
	// ServerOptions are passed to the gRPC server of clients, after the member's
	// own ones, which they can override: interceptors that check a caller's
	// credentials, limits, statistics. Some choices weaken the bound on the memory that
	// clients can take:
	//
	//   - With grpc.Creds here, there is no bound. For TLS, use ClientTLS.
	//   - Clients can use each compressor that your program registers. The member counts the
	//     unpacked request, but not the compressor's own memory. Limit zstd's window.
	//   - An interceptor must not both choose a compressor and send the headers.
	//   - A buffer pool here replaces the member's. Let it offer buffers of 64 KiB, or
	//     small requests can keep much larger ones.
	//
	// Unary interceptors do not see the streams of health and reflection. If Authorize
	// relies on them, it must refuse a call that they have not checked.
	//
	// grpc.WriteBufferSize, grpc.RPCCompressor, a stream's window and a forced codec have no effect.
	ServerOptions []grpc.ServerOption
	// DialOptions apply to the calls of Member.Client: with Join in every role, and otherwise only
	// on a non-member. They must not replace the dialer, and Join ignores transport credentials.
	// Each call is then a unary gRPC call, also on the leader, unless Stream is client.StreamOn.
	DialOptions []grpc.DialOption
	// Stream says whether clients may send Acquire, Release and Renew on one stream,
	// which is much faster. By default they may, unless ServerOptions has other options than
	// that of oteltrace: unary interceptors do not see calls on a stream.
	// Set client.StreamOn only if none of your options has to check each call.
	// Authorize always checks each call.
	// Member.RegisterService never serves the stream. Where DialOptions apply,
	// Member.Client uses Stream as client.Config does.
	Stream client.StreamMode

	env  environment     // of ConfigFromEnv
	keys *secret.Keyring // of Secret; nil without one
	late *lateHost       // nil if AdvertisePeer is sure
}

// ParseCluster reads a list of members for Config.InitialCluster, as a flag or an environment
// variable gives it: "n1=host:port,n2=host:port". Commas or line ends separate the members. It ignores
// spaces, quotes around a member or the list, and a trailing comma. It refuses an empty list,
// name or address, a repeated name or address, and a missing or invalid port.
func ParseCluster(s string) (map[string]string, error) {
	parts := parse.List(s)
	if len(parts) == 0 {
		return nil, errors.New("the list of members is empty: give one like n1=10.0.0.1:7101,n2=10.0.0.2:7101,n3=10.0.0.3:7101")
	}
	cluster, nameAt := map[string]string{}, map[string]string{}
	for _, part := range parts {
		name, addr, ok := strings.Cut(part, "=")
		name, addr = strings.TrimSpace(name), strings.TrimSpace(addr)
		switch {
		case !ok || name == "" || addr == "":
			return nil, fmt.Errorf("members %q: %q is not name=host:port, like n1=10.0.0.1:7101", s, part)
		case cluster[name] != "":
			return nil, fmt.Errorf("members %q: two members have the name %q", s, name)
		}
		host, port, err := parse.Address(addr)
		if err != nil {
			return nil, fmt.Errorf("members %q: the address of %q %w", s, name, err)
		}
		socket := fmt.Sprintf("%s:%d", strings.ToLower(host), port)
		if other := nameAt[socket]; other != "" && port != 0 {
			return nil, fmt.Errorf("members %q: %q and %q have the same address: give each its own", s, other, name)
		}
		cluster[name], nameAt[socket] = trimPort(addr), name
	}
	return cluster, nil
}

// trimPort removes the spaces around a port. With cgo, Go can dial "host: 7101". Without, it cannot.
func trimPort(addr string) string {
	port := strings.LastIndexByte(addr, ':') + 1
	return addr[:port] + strings.TrimSpace(addr[port:])
}

func (c *Config) setDefaults() {
	c.DataDir = walstore.Absolute(c.DataDir)
	c.AdvertiseClient = strings.TrimSpace(c.AdvertiseClient) // it may have been read from a file
	c.InitialCluster = maps.Clone(c.InitialCluster)
	for name, addr := range c.InitialCluster {
		c.InitialCluster[name] = trimPort(addr)
	}
	if c.Audit == nil && c.Logger != nil {
		c.Audit = c.Logger.With("log", "audit")
	}
	c.Logger = logname.With(c.Logger, c.Name) // after Audit, whose records have a fixed format
	if len(c.Join) > 0 {
		if c.Join = parse.List(strings.Join(c.Join, ",")); len(c.Join) == 0 {
			c.Join = []string{""} // an empty variable: validateJoin names it
		}
		return
	}
	if c.ListenPeer != "" || c.PeerListener != nil {
		return
	}
	c.ListenPeer = c.InitialCluster[c.Name]
	if len(c.InitialCluster) == 0 {
		c.ListenPeer = "127.0.0.1:0"
	}
}

// node is the part of the configuration that the node beneath gets.
func (c *Config) node(storage *walstore.Store, transport *peerwire.Transport) raftlock.Config {
	return raftlock.Config{
		Name: c.Name, ClusterName: c.ClusterName, InitialCluster: c.InitialCluster, Readmit: c.Readmit,
		ClientAddress: c.AdvertiseClient, Storage: storage, Transport: transport,
		Logger: c.Logger, TickInterval: c.TickInterval, ElectionTicks: c.ElectionTicks,
		RequestTimeout: c.RequestTimeout, Limits: c.Limits, Snapshots: c.Snapshots, Memory: c.Memory,
	}
}

// validate reports all faults, those that raftlock.Open would find included:
// nothing must have been made on the disk by then.
func (c *Config) validate() error {
	errs := []error{c.node(nil, nil).Validate()}
	fault := func(field, format string, args ...any) {
		errs = append(errs, fmt.Errorf("config: %s: %s", field, fmt.Sprintf(format, args...)))
	}
	c.validateCommon(fault)
	c.validateWithoutJoin(fault)
	for _, name := range slices.Sorted(maps.Keys(c.InitialCluster)) {
		addr := c.InitialCluster[name]
		if _, _, err := net.SplitHostPort(addr); err != nil {
			fault("InitialCluster", "address of member %q: %v", name, err)
		} else if !utf8.ValidString(addr) { // gRPC could not send the list of members
			fault("InitialCluster", "address %q of member %q is not UTF-8", addr, name)
		} else if c.peersNeedTLS() && !isLoopback(addr) {
			fault("PeerTLS", "is required, as member %q is at %s: without TLS only loopback addresses are allowed (or set Insecure)", name, addr)
		}
	}
	if _, named := c.InitialCluster[c.Name]; !named && len(c.InitialCluster) > 0 && !c.Standalone {
		fault("InitialCluster", "correct Name, or set ListenClient on all instances to run this one as a client")
	}
	c.validateStandalone(fault)
	c.validateListener(fault)
	return errors.Join(errs...)
}

// validateCommon checks what does not depend on Join.
func (c *Config) validateCommon(fault func(field, format string, args ...any)) {
	if c.DataDir == "" {
		fault("DataDir", "is required: give each member its own persistent directory")
	}
	if !canListen(c.PeerTLS, c.PeerTLSFiles) {
		fault("PeerTLS", "has no certificate: set PeerTLSFiles.Cert and Key, or PeerTLS.Certificates")
	}
	if c.PeerTLSFiles.Cert != "" && c.PeerTLSFiles.CA == "" {
		fault("PeerTLSFiles", "CA is required: it decides who may be a member")
	}
	if c.Stream < client.StreamAuto || c.Stream > client.StreamOff {
		fault("Stream", "must be client.StreamAuto, client.StreamOn or client.StreamOff")
	}
	c.validatePeerCheck(fault)
	c.validateClient(fault)
}

// validateStandalone refuses a cluster of one that nobody has asked for. A data
// directory that belongs to a cluster says enough.
func (c *Config) validateStandalone(fault func(field, format string, args ...any)) {
	_, named := c.InitialCluster[c.Name]
	alone := len(c.InitialCluster) == 0 || named && len(c.InitialCluster) == 1
	switch {
	case c.Standalone && !alone:
		fault("Standalone", "is set, but InitialCluster names other members: remove Standalone")
	case alone && !c.Standalone && !walstore.HasCluster(c.DataDir):
		fault("InitialCluster", "names no other member. "+
			"For a cluster of several members, list all names and addresses, identically on every member. "+
			"For a cluster of one member, set Standalone; other instances will not see its locks")
	}
}

func (c *Config) validateListener(fault func(field, format string, args ...any)) {
	listen := c.ListenPeer
	if c.PeerListener != nil {
		if listen != "" {
			fault("ListenPeer", "is set, and so is PeerListener: set only one")
		}
		listen = c.PeerListener.Addr().String()
	}
	if listen == "" {
		return // no such member; that is a fault already
	}
	if _, _, err := net.SplitHostPort(listen); err != nil {
		fault("ListenPeer", "%v", err)
		return
	}
	if isLoopback(listen) {
		return
	}
	if len(c.InitialCluster) == 0 {
		fault("InitialCluster", "is required to listen for peers at %s: a cluster of one listens on the loopback interface only", listen)
	}
	if c.peersNeedTLS() {
		fault("PeerTLS", "is required to listen at %s: without TLS only loopback addresses are allowed (or set Insecure)", listen)
	}
}

func (c *Config) validateClient(fault func(field, format string, args ...any)) {
	if !canListen(c.ClientTLS, c.ClientTLSFiles) {
		fault("ClientTLS", "has no certificate: set ClientTLSFiles.Cert and Key, or ClientTLS.Certificates")
	}
	if a := c.AdvertiseClient; a != "" {
		if host, port, err := net.SplitHostPort(a); err != nil {
			fault("AdvertiseClient", "%v", err)
		} else if !utf8.ValidString(a) { // gRPC could not send the status, or the list of members
			fault("AdvertiseClient", "address %q is not UTF-8", a)
		} else if isWildcard(host) || port == "" || port == "0" {
			fault("AdvertiseClient", "clients cannot connect to %s: set the host and port at which they reach this member", a)
		}
	}
	listen := c.ListenClient
	if c.ClientListener != nil {
		if listen != "" {
			fault("ListenClient", "is set, and so is ClientListener: set only one")
		}
		if _, ok := c.ClientListener.Addr().(*net.TCPAddr); !ok {
			return // a socket of this machine, or of this process
		}
		listen = c.ClientListener.Addr().String()
	}
	if listen == "" {
		return
	}
	if _, _, err := net.SplitHostPort(listen); err != nil {
		fault("ListenClient", "%v", err)
		return
	}
	if c.ClientTLS == nil && c.ClientTLSFiles.Cert == "" && !c.Insecure && !isLoopback(listen) {
		fault("ClientTLS", "is required to listen at %s: without TLS only loopback addresses are allowed (or set Insecure)", listen)
	}
}

// advertise is the address for clients that the member tells, when it listens at
// addr for them.
func (c *Config) advertise(addr net.Addr) string {
	if c.AdvertiseClient != "" {
		return c.AdvertiseClient
	}
	if _, ok := addr.(*net.TCPAddr); !ok {
		return ""
	}
	host, port, err := net.SplitHostPort(addr.String())
	if err != nil || !isWildcard(host) {
		return addr.String()
	}
	host, _, err = net.SplitHostPort(cmp.Or(c.AdvertisePeer, c.InitialCluster[c.Name]))
	if err != nil || isWildcard(host) {
		return "" // nothing is better than an address that means another machine to each
	}
	return net.JoinHostPort(host, port)
}

// peersNeedTLS reports whether peers must stay on the loopback interface.
func (c *Config) peersNeedTLS() bool {
	return c.PeerTLS == nil && c.PeerTLSFiles.Cert == "" && !c.Insecure
}

// canListen reports whether a configuration has what a listener needs; none at
// all is fine.
func canListen(t *tls.Config, files TLSFiles) bool {
	if t == nil {
		return files.Cert != "" || files == TLSFiles{}
	}
	return files.Cert != "" || len(t.Certificates) > 0 || t.GetCertificate != nil || t.GetConfigForClient != nil
}

// isWildcard reports whether a host means all interfaces.
func isWildcard(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}

// isLoopback reports whether an address is of the loopback interface, by its
// text: names other than localhost are not looked up.
func isLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && parse.IsLoopback(host)
}
