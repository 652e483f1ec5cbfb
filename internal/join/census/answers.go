package census

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// ErrOtherGeneration refuses an instance that may belong to another environment. It is also the answer
// for a moment after a takeover or a rollback, until both instances have read the same record.
var ErrOtherGeneration = errors.New("the two instances know different generations of the arbiter's record, so one may use a copy of the other's database")

// ForeignError is the answer of an instance that belongs to another cluster than its asker.
type ForeignError struct {
	Cluster uint64
	Text    string
}

func (e *ForeignError) Error() string { return e.Text }

// NamedCluster is the ID that an answer names, or 0. An instance with another secret or cluster name names none.
func (a *Answer) NamedCluster() uint64 {
	if foreign, ok := errors.AsType[*ForeignError](a.Err); ok {
		return foreign.Cluster
	}
	return a.Report.Cluster
}

// TwoClusters returns an error if the answers name more than one cluster.
func TwoClusters(answers []Answer) error {
	var first *Answer
	for i := range answers {
		switch a := &answers[i]; {
		case a.NamedCluster() == 0:
		case first == nil:
			first = a
		case a.NamedCluster() != first.NamedCluster():
			return fmt.Errorf("split brain: the addresses in Join belong to two clusters: %s has %016x, and %s has %016x; stop all instances of the one whose tokens are lower",
				first.Address, first.NamedCluster(), a.Address, a.NamedCluster())
		}
	}
	return nil
}

// Answer is what came of asking one address behind Join.
type Answer struct {
	Address string
	Report  Report
	Err     error
}

// SharedAddress is the error for two running instances with one address, such as bridged containers on two hosts.
func SharedAddress(a, b *Report) error {
	return fmt.Errorf("%s and %s both advertise the address %s: give each one at which the others reach it, with AdvertisePeer (RAFTLOCK_ADVERTISE_PEER)",
		a.Name, b.Name, a.Address)
}

// Unanswered names one address for each kind of failure, or is nil. An address that is only
// out of date must not hide that all others refuse the secret.
func Unanswered(answers []Answer) error {
	var kinds, texts []string
	for _, a := range answers {
		if a.Err == nil {
			continue
		}
		words := strings.FieldsFunc(strings.ReplaceAll(a.Err.Error(), a.Address, ""), unicode.IsDigit) // local ports differ, too
		if kind := strings.Join(words, ""); !slices.Contains(kinds, kind) {
			kinds, texts = append(kinds, kind), append(texts, fmt.Sprintf("%s has not answered: %v", a.Address, a.Err))
		}
	}
	if texts == nil {
		return nil
	}
	return errors.New(strings.Join(texts, "; "))
}
