package testcluster

import "context"

// Serve runs your service in each instance, including those that start later. It calls serve when
// the instance is ready, in a new goroutine.
//
// Stop and Replace then take the steps of embed.Run: they cancel ctx, and wait for serve and for its work under
// locks, so a rollout is graceful. Kill cancels ctx, too, but the service cannot release its locks. The test fails if
// serve returns an error or does not stop, as in [Scenario.Run].
func (d *Deployment) Serve(serve func(ctx context.Context, i *Instance) error) {
	d.tb.Helper()
	if serve == nil || d.serve != nil {
		d.tb.Fatalf("testcluster: call Serve once, with a function that is not nil")
	}
	d.serve = serve
	for _, i := range d.running {
		d.startService(i)
	}
}

func (d *Deployment) startService(i *Instance) {
	i.service = newService(context.Background(), d.tb, "the service of instance "+i.Name())
	go i.service.run(func(ctx context.Context) error {
		select {
		case <-i.Ready():
			return d.serve(ctx, i)
		case <-ctx.Done():
			return nil
		}
	})
}
