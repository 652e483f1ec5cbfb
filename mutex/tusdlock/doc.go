// Package tusdlock provides a Locker for tusd v2, so that several servers can share one upload
// store. It is a separate module, so that raftlock does not depend on tusd.
//
//	composer := handler.NewStoreComposer()
//	store.UseIn(composer)
//	composer.UseLocker(tusdlock.New(locks, "upload/"))
//	uploads, err := handler.NewHandler(handler.Config{BasePath: "/files/", StoreComposer: composer})
//	mux.Handle("/files/", tusdlock.Resumable(http.StripPrefix("/files/", uploads)))
//
// A client that resumes an upload may reach another server, while its old request still hangs.
// The old request is then interrupted, and the new one continues. Under a policy, that needs the
// permissions "lock" and "look" for the prefix.
//
// A server that cannot renew a lock interrupts the request 5 s before the lock can pass on, because tusd
// then saves what it has buffered. An outage of 2.5 s interrupts nothing. If a save can take longer than
// 5 s, pass client.WithTTL with three times that, and keep tusd's AcquireLockTimeout above the TTL.
// Wrap tusd's handler in [Resumable], or clients give such an upload up. A request that does not get its lock
// within AcquireLockTimeout is answered with 503, too.
//
// For a DELETE, tusd's S3 store removes whichever object the URL names. So the locker answers "not found" for an
// ID of that store that could name the record of s3arbiter, under any ObjectPrefix. With the key locks/tusd, those
// are the objects locks/tusd, tusd and locks, the two that end in .check, all under raftlock/, and all with a
// ".." in their path. A remote client does not know the key, so its cluster needs one under raftlock/ or in another bucket.
//
// tusd has no fencing token: a server that was frozen can still write what it had read.
package tusdlock
