//go:build !baseline

package main

import (
	"context"

	"github.com/raftlock/raftlock/bench/internal/furniture"
)

// furnished calls measure beside a job, a leader and an open status page.
func furnished(ctx context.Context, in *instance, measure func() error) error {
	for i, m := range in.members {
		stop, err := furniture.Start(ctx, m, i == atFollower)
		if err != nil {
			return err
		}
		defer stop()
	}
	return measure()
}
