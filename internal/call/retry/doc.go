// Package retry is the engine that makes the attempts of a call, for the remote, the embedded
// and the test client. It numbers attempts, counts retries, pauses, bounds the call's time, and
// decides what the last failure means after the earlier ones. A Transport only makes one attempt:
//
//	call := retry.Call{Op: retry.Renew, Policy: &policy, Timeout: 30 * time.Second, Begun: now}
//	f := call.Run(ctx, retry.Transport{Try: send})
package retry
