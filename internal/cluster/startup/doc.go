// Package startup starts a member: who it is, who may talk to it, and the first start.
//
//	b, found, err := startup.Open(&cfg)    // disk.go: read the disk
//	err = found.CheckNames(&cfg)             // does InitialCluster fit it?
//	err = b.Run(ctx, pause, ask, stuck)      // bootstrap.go: agree on a cluster, if there is none
//	log, err := found.Log(b.Identity())
//
// Every stream between members begins with a Hello; handshake.go has the rules for it.
//
// It promises that members form one cluster at most, and that a member that has lost its
// disk never votes again under its old identity. Keep these rules:
//
//   - The cluster id and the members are on disk before anybody hears of them.
//   - A member neither votes nor stores entries before it is Started. Only because of that may
//     it forget a first start that cannot end (isVoid). If more than half of the disks are new,
//     the lost ones may have granted locks, and the operator must decide.
//   - A member remembers what it has forgotten until it is Started (forgotten.go). Each later
//     cluster must keep at least half of those disks. A disk that was replaced meanwhile takes
//     nobody back to an earlier cluster. Only members whose disks are all new can know nothing.
//   - A member believes that it has lost its disk only from a peer that it has dialed itself.
//     Anybody could connect and say so.
//   - A member with JoinOnly never forms a cluster. Package instance founds those.
//   - The peer first asks a majority: the member may have been replaced meanwhile.
//   - A member ends as a second cluster only if it is alone (isSplitFrom). If both clusters have
//     several members, nothing tells which is the second. A wrong address must not stop a cluster.
//   - Only in that case does a member believe a peer that has dialed it. A wiped founder knows
//     no other member. If it ignored strangers, it would go on granting locks that are held.
package startup
