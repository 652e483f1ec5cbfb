// Package replica is the core of a member: raft, cluster time, and the calls that wait.
//
// It is synchronous. It has no goroutine, no I/O and no clock. Package loop drives it in a
// member, and package simulation in tests. One turn is:
//
//	r.Begin(now)
//	r.Tick(given, done)   // if it is time
//	r.Step(message)       // for raft's messages
//	r.Submit(call)        // for new calls
//	r.Advance(carryOut)   // propose, apply, answer
//
// It answers every call once. It acknowledges only what a majority has on disk.
//
// # The way of a call
//
//	Submit -> route -> a part -> raft -> apply -> answer
//
// A part owns its state, and knows neither the replica nor another part. It returns the
// calls that it is done with. The replica connects the parts to raft.
//
// clustertime.go explains why no lock expires early, and ordered.go why the caller of a release may
// go on before its commit.
//
// # Where we rely on more than raft promises
//
// The library documents none of these uses. Check each when you upgrade go.etcd.io/raft, and run
// make sim. The comment of each function has its reason.
//
// We make up messages:
//
//   - learnCommit: an empty MsgApp gives a member without a leader the commit index that a peer
//     knows. After a power cut during a change of members, nobody could be elected otherwise. We
//     assume that raft checks index and term, commits, and drops the supposed leader at ForgetLeader.
//   - resign: a MsgHeartbeatResp of the next term makes our own leader step down. We assume that
//     raft becomes a follower at an answer of a higher term, also if the only voter sends it to itself.
//   - tellTerm: a member with a hung disk deposes an outdated leader with a MsgHeartbeatResp. We
//     assume that raft takes no promise from it, so the term need not be on disk.
//   - Pulse: during a long turn, another goroutine sends a leader's MsgHeartbeat, or a follower's
//     MsgHeartbeatResp. That prevents a needless election. We assume that raft counts them as signs
//     of life, but commits nothing and confirms no read.
//   - beatSilently: when a test cluster skips idle time, the leader answers its own heartbeats. We
//     assume that an idle Ready has nothing but heartbeats.
//   - stepLate: a snapshot from an earlier term gets the present term. We assume that raft can
//     install any committed snapshot, whoever sent it.
//
// We give fields a second meaning. We assume that raft neither sets nor reads them in these messages:
//
//   - tellCommit: Commit and LogTerm of a refused vote or pre-vote are the sender's last applied
//     entry, for learnCommit.
//   - tellCommitInPreVote: Commit and RejectHint of MsgPreVote are the same.
//   - tellSilence: Reject of MsgApp and MsgHeartbeat says that the leader does not hear this
//     follower, so the follower's callers should move.
//   - markHoldingBack: RejectHint of MsgApp and MsgHeartbeat says that a renewal may be
//     uncommitted, so the follower must not count this time as cluster time.
//   - tellDelay: LogTerm and RejectHint of MsgHeartbeatResp, and of a granted vote or pre-vote, carry
//     a busy sender's scheduling delay.
//   - tellNoHurry: RejectHint of a MsgAppResp that accepts says that nobody at this follower waits
//     for the commit.
//
// We change when things happen:
//
//   - skipsTick: on a busy host, raft gets fewer ticks, and the messages of Pulse fill the gaps.
//   - holdVoteRequests: requests for votes leave only when the candidate's term and log are on
//     disk. We assume that raft puts that write into the same Ready as the requests.
//   - pausesElection: raft gets no ticks while a vote waits for a slow disk. We assume that it
//     needs ticks only for progress.
//   - commitNotices: a message or write that has only a new commit index waits for the next append
//     or heartbeat. We assume that raft repeats that index in both.
//   - DialRefused: if the leader's address refuses connections, followers forget it and campaign at
//     once. We assume that raft runs with PreVote and ReadOnlySafe, so a wrong guess does no harm.
package replica
