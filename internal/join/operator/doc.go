// Package operator is the side of the commands that talk to running instances: init, backup --live
// and recover --live.
//
//	o := operator.Operator{Transport: transport, Addresses: endpoints}
//	err := o.Init(ctx, protocol.InitRequest{Expect: 3})
//
// One instance may be frozen, or cut off and mistaken. So each try of a command begins with a Survey
// of all addresses, and only then chooses the instance that acts. status --cluster has the same Survey.
//
// Its tests with whole instances are in package instance.
package operator
