//go:build baseline

package main

import (
	"context"
	"errors"

	"github.com/raftlock/raftlock/embed"
)

var errNoJoin = errors.New("commit " + baseline + " has no Join")

// diskless is empty, because the baseline has no arbiter.
var diskless []system

func startJoined(context.Context, *instance) ([]*embed.Member, error) { return nil, errNoJoin }
func startJoinedRemote(context.Context, *instance) error              { return errNoJoin }
func startFleet(context.Context, *instance) error                     { return errNoJoin }
func measureSilence(context.Context, *instance, int) (sample, error)  { return sample{}, errNoJoin }
func runInstance(context.Context, job) error                          { return errNoJoin }
func furnished(context.Context, *instance, func() error) error        { return errNoJoin }
