// Package oteltrace shows locks in OpenTelemetry traces: how long a request waited for
// a lock, and how long it held it. It is a separate package, so that other programs
// do not link OpenTelemetry.
//
//	locks := oteltrace.Wrap(member.Client(), provider) // or a client of client.Dial
//	err := client.Do(ctx, locks, "invoices", work)
//
// The spans are children of the span in ctx:
//
//	raftlock.wait   from the call of Acquire until its answer
//	raftlock.hold   from the grant until the lock is released or lost
//
// Both have the attributes raftlock.lock and raftlock.client, and raftlock.token once
// the lock is granted. A wait that fails has the status Error, and raftlock.holder if
// the cluster named the holder. A hold has raftlock.end: released, lost, expired or closed.
// The ":done" locks of client.Once have no hold span, because they are never released.
//
// Jobs, leaders and groups run in the background, and start no trace: their calls get spans only if their
// context has one. To trace a run, start a span in your function.
//
// A remote client propagates the trace in the W3C header traceparent. To
// continue it in the member, add an option to the member's gRPC server:
//
//	embed.Config{ServerOptions: []grpc.ServerOption{oteltrace.ServerOption(provider)}}
//
// The package uses no global provider and no global propagator.
package oteltrace
