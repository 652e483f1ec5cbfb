package protocol

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/join/liverecovery"
)

// RecoverRequest has the operator's decisions about a live recovery. See liverecovery.Decide.
type RecoverRequest struct {
	Pause      time.Duration `json:"pause_ns"`
	TokenAbove int64         `json:"token_above,omitempty"`
	Gone       []string      `json:"gone,omitempty"`
	Empty      bool          `json:"empty,omitempty"`
	DryRun     bool          `json:"dry_run,omitempty"`
}

// maxGoneBytes lets the request fit into a question.
const maxGoneBytes = 6 << 10

// Validate refuses values that no recovery can use.
func (r RecoverRequest) Validate() error {
	if n := len(strings.Join(r.Gone, `","`)); n > maxGoneBytes {
		return fmt.Errorf("the --gone list has %d bytes, but at most %d are allowed: remove those addresses from DNS", n, maxGoneBytes)
	}
	if slices.Contains(r.Gone, "") {
		return errors.New("the --gone list has an empty entry")
	}
	return InitRequest{Pause: r.Pause, TokenAbove: r.TokenAbove}.Validate()
}

// RecoveryPlan tells the operator what a recovery would do, or has done.
type RecoveryPlan struct {
	// Refusal says why there is no recovery. Asking again would not help.
	Refusal string `json:"refusal,omitempty"`
	Cluster uint64 `json:"cluster,string,omitempty"`
	// Survivors begins with the instance that makes the new cluster.
	Survivors []PlannedSurvivor `json:"survivors,omitempty"`
}

// PlannedSurvivor is an instance that takes part. Index is 0 if it has no log.
type PlannedSurvivor struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Term    uint64 `json:"term"`
	Index   uint64 `json:"index,string"`
	// LastWrite and LongestTTL are as in liverecovery.Log.
	LastWrite  time.Time     `json:"last_write,omitzero"`
	LongestTTL time.Duration `json:"longest_ttl_ns,omitempty"`
	// NoVoter: it has a log, but was removed from the voters, or was still catching up.
	NoVoter bool `json:"no_voter,omitempty"`
}

// The kinds of a RecoveryStep. Only StepAsk changes nothing.
const (
	StepAsk     = "ask"
	StepPromise = "promise"
	StepChoose  = "choose"
	StepInstall = "install"
)

// RecoveryStep is what the instance that leads a recovery asks of a survivor.
type RecoveryStep struct {
	Kind string `json:"kind"`
	// Instance and Seen are what the step expects: the instance's ID, and that of its last attempt.
	Instance uint64 `json:"instance,string,omitempty"`
	Seen     uint64 `json:"seen,string,omitempty"`

	Attempt uint64              `json:"attempt,string,omitempty"` // to promise
	Choice  liverecovery.Choice `json:"choice,omitzero"`          // to choose

	Cluster    uint64        `json:"cluster,string,omitempty"` // these three are to install
	Pause      time.Duration `json:"pause_ns,omitempty"`
	TokenAbove int64         `json:"token_above,omitempty"`
}
