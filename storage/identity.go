package storage

// MemberID identifies a member, in addition to its name. Both numbers are random, nonzero and never
// reused, so a member that rejoins with a new disk cannot be mistaken for the old one.
type MemberID struct {
	NodeID      uint64 `json:"node_id,string"`     // the raft node ID
	Incarnation uint64 `json:"incarnation,string"` // generated when the data directory is created
}

// Identity records which member and cluster a Storage belongs to. It is written in three steps,
// each of which is durable before the member acts on it. First, Incarnation is generated for an
// empty storage. Then all initial members agree on ClusterID and Members. Finally, Started is set
// once all of them are known to have stored those.
type Identity struct {
	Name        string `json:"name"`
	ClusterName string `json:"cluster_name"`
	Incarnation uint64 `json:"incarnation,string"`

	// ClusterID identifies the cluster. It is 0 until Members is set.
	ClusterID uint64 `json:"cluster_id,string"`
	// Members maps the names of the initial members to their IDs. It is nil until they have agreed
	// on them. Later membership changes are recorded in the log.
	Members map[string]MemberID `json:"members,omitempty"`
	// Started reports whether all initial members have stored Members, after which a quorum is
	// enough to start. It is reset if the member turns out to have formed a second cluster.
	Started bool `json:"started"`
	// Joined reports whether the member joined a running cluster. If so, it started with an empty
	// log, and Members is the membership that it received when it joined.
	Joined bool `json:"joined,omitempty"`
	// JoinedAt is the log index of the membership that a joined member received.
	JoinedAt uint64 `json:"joined_at,string,omitempty"`
	// Configured lists the names in InitialCluster when the member joined. They may differ from
	// Members.
	Configured []string `json:"configured,omitempty"`
	// Forgotten holds the ClusterID and Members of each bootstrap attempt that this member has
	// abandoned, oldest first. Other members may have served calls in those clusters. It is nil
	// once Started is set.
	Forgotten []Identity `json:"forgotten,omitempty"`
}

// NodeID returns the member's raft node ID, or 0 if it does not belong to a cluster yet.
func (id Identity) NodeID() uint64 { return id.Members[id.Name].NodeID }
