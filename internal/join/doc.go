// Package join has no code. The packages below it make a cluster that chooses its own voters, which is
// what embed runs with an Arbiter or with Join.
//
// These decide, without I/O:
//
//	autopilot     which instances vote
//	bootstrap     whether a new cluster may begin, without an arbiter
//	liverecovery  whether survivors may go on, when an operator asks
//	mandate       with an arbiter: who may lead, and when a cluster may begin or recover
//	workcopy      which finished work the arbiter keeps, in its record or in a second row
//	census        what the answers of the instances show
//
// These observe, and carry the decisions out:
//
//	instance      one instance, with its disk, its peer port and its node
//	arbitration   an instance's side of its arbiter: the record, the mandate, finished work and the secret
//	protocol      the messages between instances
//	links         the streams that carry those
//	contacts      who was heard lately, and what the addresses behind Join have said
//	tunnel        the calls of non-members, and all retries
//	operator      the side of the commands init, recover and backup
//
// A seat is an instance's membership, and the roster is the log's list of members. An instance without
// a seat has the role client. A view is the cluster as its leader has seen it. Founding is the bootstrap of a cluster.
package join
