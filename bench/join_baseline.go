//go:build baseline

package main

import (
	"context"
	"errors"

	"github.com/raftlock/raftlock/embed"
)

func startJoined(context.Context, *instance) ([]*embed.Member, error) {
	return nil, errors.New("commit " + baseline + " has no Join")
}
