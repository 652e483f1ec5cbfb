// Package tusdlock provides a Locker for tusd v2, so that several servers can share one upload
// store. It is a separate module, so that raftlock does not depend on tusd.
//
//	composer := handler.NewStoreComposer()
//	store.UseIn(composer)
//	composer.UseLocker(tusdlock.New(locks, "upload/"))
//
// A client that resumes an upload may reach another server, while its old request still hangs.
// The old request is then interrupted, and the new one continues. Under a policy, that needs the
// permissions "lock" and "look" for the prefix.
//
// A request is also interrupted if its lock is lost. But tusd has no fencing token: a server
// that was frozen can still write what it had read.
package tusdlock
