package failure

// An instance adds these details to a call of its own process that the cluster has not served.
// They decide a retry, so they travel in the error, which passes every wrapper.
const (
	// DetailProblem says why the instance has no cluster, and what to do.
	DetailProblem = "cluster_problem"
	// DetailTakeover is set while the instance counts down to a takeover, after which it serves.
	DetailTakeover = "awaits_takeover"
)

// DetailOutage marks the refusal of a remote call by an instance without a vote that has lost its
// cluster's leader. A member would have kept that call for some seconds.
const DetailOutage = "outage"
