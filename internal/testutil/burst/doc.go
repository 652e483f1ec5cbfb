// Package burst sends many callers with short deadlines through one client, and finds the
// grants that they leave behind. The simulations use it as a fault:
//
//	burst.Draw(dice, "burst1", roundTrip).Run(ctx, locks, work)
//
// Among other faults, a grant may stay for its TTL. So only a [Trial] looks for those.
package burst
