// Package overview describes a cluster for a person: what is wrong, how the
// members are, who holds which lock, and who waits. The status page and
// `raftlock top` both show it.
//
//	for view := range overview.Follow(ctx, locks, "report") {
//		draw(view)
//	}
//
// It reads through an ordinary client, so it shows only what that client may see.
// A view has a bounded size, however many locks there are. Its findings are about all queues and
// jobs: a search and the limits on rows only choose what is listed.
package overview
