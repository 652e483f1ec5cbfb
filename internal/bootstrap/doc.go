// Package bootstrap starts a member: who it is, who may talk to it, and the first start.
//
//	b, found, err := bootstrap.Open(&cfg)    // recovery.go: read the disk
//	err = b.Run(ctx, pause, ask)             // bootstrap.go: agree on a cluster, if there is none
//	log, err := found.Log(b.Identity())
//
// Every stream between members begins with a Hello; handshake.go has the rules for it.
//
// It promises that members form one cluster at most, and that a member that has lost its
// disk never votes again under its old identity.
package bootstrap
