// Package loop runs a replica on one goroutine, and is the way to it for all others.
//
// Whatever happens outside goes into the inbox. Each turn takes all of it, lets the replica
// work, and gives the output to the network and the disk.
//
//	l := loop.New(cfg)
//	go func() { l.Close(l.Run(replicaConfig, network)) }()
//	f, err := l.Await(ctx, call)
//	status, err := l.Look(ctx, (*replica.Replica).Status)
//
// Every call that gets in is answered, even if the member ends or panics.
package loop
