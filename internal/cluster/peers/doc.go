// Package peers keeps the streams to and from the other members.
//
// Peers is the network of a loop. The transport calls Accept for each stream that comes.
//
// Sending never blocks the loop. Calls never delay raft's messages. A malformed message ends
// only its stream. But raft trusts its members: one that lies about the log can end others.
//
// A member talks to the newest roster that it has heard of, in its log or from a peer. Otherwise
// it could refuse a leader that was added while it was away. Such a peer must know the cluster id
// and this member's incarnation, so a wrong address makes nobody a peer. A peer's roster only opens
// streams. Votes and commits are counted by the log alone.
package peers
