package settings

import (
	"reflect"
	"slices"
	"strings"
)

// Setting is a flag and its variable.
type Setting struct {
	// Name is that of the flag.
	Name string
	// Field is its place in embed.Config, such as "Limits.MaxTTL". Without one, only the command can honour it.
	Field string
	// Path marks the name of a file or directory.
	Path bool
	// Default is what serve uses. In embed.Config, the default is always the zero value.
	Default string
	Usage   string
}

const prefix = "RAFTLOCK_"

// Variable is RAFTLOCK_DATA_DIR for data-dir.
func (s Setting) Variable() string {
	return prefix + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
}

// In returns a pointer to the setting's field in an *embed.Config. This package cannot import that type.
func (s Setting) In(config any) any {
	field := reflect.ValueOf(config).Elem()
	for name := range strings.SplitSeq(s.Field, ".") {
		field = field.FieldByName(name)
	}
	return field.Addr().Interface()
}

// Named returns the setting of a flag, and whether any table has it.
func Named(name string) (Setting, bool) {
	known := all()
	if i := slices.IndexFunc(known, func(s Setting) bool { return s.Name == name }); i >= 0 {
		return known[i], true
	}
	return Setting{Name: name}, false
}

// all adds the variables without a flag of serve: the text of the secret, the service account, those of the other
// commands, and those that the command gives to its child.
func all() []Setting {
	return append(Member(), []Setting{
		{Name: "secret"}, {Name: "service-account-dir"},
		{Name: "endpoints"}, {Name: "tls"}, {Name: "ca", Path: true}, {Name: "cert", Path: true}, {Name: "key", Path: true}, {Name: "server-name"},
		{Name: "timeout"}, {Name: "wait"}, {Name: "ttl"}, {Name: "priority"}, {Name: "client-id"}, {Name: "kill-after"}, {Name: "linger"},
		{Name: "lock"}, {Name: "token"}, {Name: "due"}, {Name: "secret-removed"},
	}...)
}

// Member returns the settings of a member.
func Member() []Setting {
	return []Setting{
		{Name: "name", Field: "Name", Usage: "`name` of this member, unique in the cluster and the same at every start"},
		{Name: "data-dir", Field: "DataDir", Path: true, Usage: "`directory` for this member's data; created if it is missing"},
		{Name: "cluster-name", Field: "ClusterName", Usage: "`name` of the cluster, which must match on all members; default: raftlock"},
		{Name: "initial-cluster", Field: "InitialCluster", Usage: "peer addresses of all members at bootstrap, including this one: `name=host:port,...`"},
		{Name: "standalone", Field: "Standalone", Usage: "run a single-member cluster"},
		{Name: "readmit", Field: "Readmit", Usage: "let a member with an empty data directory rejoin automatically, if a quorum is up"},
		{Name: "tick-interval", Field: "TickInterval", Usage: "length of a tick; a longer one slows failover and needs longer TTLs; default: 50ms"},
		{Name: "election-ticks", Field: "ElectionTicks", Usage: "`number` of ticks without a leader before an election begins; default: 10"},

		{Name: "join", Field: "Join", Usage: "a DNS name for all instances, or their `addresses`: host:port,...; the cluster then chooses its voters (docs/guides/other-setups.md)"},
		{Name: "advertise-peer", Field: "AdvertisePeer", Usage: "with automatic membership: `address` at which other instances reach this one; default: its IP address"},
		{Name: "zone", Field: "Zone", Usage: "with automatic membership: `name` of this instance's zone; voters are spread over zones"},
		{Name: "voters", Field: "Voters", Usage: "with automatic membership: `number` of voters, 3 or 5; default: 3"},
		{Name: "voter-grace", Field: "VoterGrace", Usage: "with automatic membership: how long a voter may be unreachable before it is replaced; default: 10s"},
		{Name: "leave-timeout", Field: "LeaveTimeout", Usage: "with automatic membership: how long a voter waits for its replacement at shutdown; default: 20s"},
		{Name: "ephemeral", Field: "Ephemeral", Usage: "with automatic membership: the data directory is not persistent, so a voter leaves the cluster at shutdown"},
		{Name: "auto-init", Field: "AutoInit", Usage: "bootstrap a cluster without raftlock init; safe only if --join lists every running instance"},
		{Name: "init-pause", Field: "InitPause", Usage: "with --auto-init: recovery pause, during which a new cluster grants no locks; use the longest TTL of your programs"},
		{Name: "arbiter", Field: "Arbiter", Usage: "the Lease that lets the cluster bootstrap and recover by itself, as `kubernetes:NAME`; it implies --ephemeral (docs/guides/arbiter.md)"},
		{Name: "arbiter-grace", Field: "ArbiterGrace", Usage: "with --arbiter: how long locks keep working without the arbiter, and how long a cluster without a quorum waits to recover; default: 1m"},

		{Name: "listen-peer", Field: "ListenPeer", Usage: "`address` to listen on for the other members; default: this member's in --initial-cluster"},
		{Name: "listen-client", Field: "ListenClient", Default: "127.0.0.1:7001", Usage: "`address` to listen on for clients, host:port; with --join and no certificate files, there is no default, and clients use the peer port; with --arbiter alone, they may use either"},
		{Name: "advertise-client", Field: "AdvertiseClient", Usage: "`address` at which clients reach this member, if it differs from --listen-client"},
		{Name: "listen-api", Usage: "`address` of the HTTP lock API; uses the client TLS settings and the policy"},
		{Name: "listen-http", Usage: "`address` of the status page, /metrics and /health; uses the client TLS settings and the policy"},
		{Name: "listen-health", Usage: "`address` for HTTP health checks; answers 200 or 503, except that /livez always answers 200"},

		{Name: "secret-file", Field: "Secret", Path: true, Usage: "`file` with the output of raftlock secret; it replaces all certificate files"},
		{Name: "certificate-hosts", Field: "CertificateHosts", Usage: "with --secret-file: more `names` at which HTTPS callers reach this instance: host,host,..."},
		{Name: "peer-cert", Field: "PeerTLSFiles.Cert", Path: true, Usage: "PEM `file` with the certificate that this member presents to other members"},
		{Name: "peer-key", Field: "PeerTLSFiles.Key", Path: true, Usage: "PEM `file` with the key of --peer-cert"},
		{Name: "peer-ca", Field: "PeerTLSFiles.CA", Path: true, Usage: "PEM `file` with the CA that verifies other members' certificates"},
		{Name: "peer-check", Field: "PeerCheck", Usage: "what a peer's certificate must name: host, name (the member's name, too) or off; default: host"},
		{Name: "client-cert", Field: "ClientTLSFiles.Cert", Path: true, Usage: "PEM `file` with the certificate that this member presents to clients"},
		{Name: "client-key", Field: "ClientTLSFiles.Key", Path: true, Usage: "PEM `file` with the key of --client-cert"},
		{Name: "client-ca", Field: "ClientTLSFiles.CA", Path: true, Usage: "PEM `file` with the CA that verifies client certificates, which are then required"},
		{Name: "insecure", Field: "Insecure", Usage: "allow connections from other machines without TLS and without a policy"},
		{Name: "policy", Field: "Authorize", Path: true, Usage: "JSON `file` with the access policy (docs/guides/security.md); changes apply within a second"},
		{Name: "no-policy", Usage: "let remote clients acquire, inspect and force-release every lock, and change the members (see --allow-member-changes)"},
		{Name: "allow-member-changes", Field: "ServeMembers", Usage: "let clients list and change the members (raftlock member); default: yes if clients present certificates (--client-ca or --secret-file) or are on this machine"},
		{Name: "allow-page-release", Field: "PageRelease", Usage: "let the status page release locks by force"},

		{Name: "memory", Field: "Memory", Usage: "memory budget, such as 256MiB; sets GOMEMLIMIT and the defaults of the limits"},
		{Name: "default-ttl", Field: "Limits.DefaultTTL", Usage: "TTL for calls that do not set one, unlike client.Do, which always does; default: 30s"},
		{Name: "leader-ttl", Field: "Limits.LeaderTTL", Usage: "TTL of client.Lead and of elections; default: 10s, or a lower --default-ttl"},
		{Name: "min-ttl", Field: "Limits.MinTTL", Usage: "minimum TTL; default: 100ms"},
		{Name: "max-ttl", Field: "Limits.MaxTTL", Usage: "maximum TTL; default: 744h"},
		{Name: "default-wait", Field: "Limits.DefaultWait", Usage: "wait timeout for calls that do not set one; default: 1m"},
		{Name: "max-wait", Field: "Limits.MaxWait", Usage: "maximum wait timeout of a call; default: 24h"},
		{Name: "max-locks", Field: "Limits.Locks", Usage: "maximum `number` of locks, including those freed in the last minute; default: 4000000"},
		{Name: "max-waiters", Field: "Limits.Waiters", Usage: "maximum `number` of waiters; default: 1000000, or by --memory"},
		{Name: "max-lock-waiters", Field: "Limits.LockWaiters", Usage: "maximum `number` of waiters for one lock; default: 10000"},
		{Name: "max-table-bytes", Field: "Limits.Bytes", Usage: "memory limit for locks, waiters and their metadata; default: 2GiB, or by --memory"},
		{Name: "max-pending", Field: "Limits.Pending", Usage: "maximum `number` of calls that wait for a commit; default: 65536, or by --memory"},

		{Name: "log-level", Default: "info", Usage: "lowest `level` to log: debug, info, warn or error"},
		{Name: "log-format", Default: "text", Usage: "`format` of the log: text or json"},
		{Name: "audit-log", Field: "Audit", Path: true, Usage: "`file` to append forced releases, changes and refusals to, as JSON; default: standard error"},
	}
}
