package certs_test

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/certs"
)

const day = 24 * time.Hour

func lasting(from time.Time, life time.Duration) *x509.Certificate {
	return &x509.Certificate{NotBefore: from, NotAfter: from.Add(life)}
}

func TestCallerIsNamedDailyBeforeAndAfterItsExpiry(t *testing.T) {
	var log strings.Builder
	callers, start := &certs.Callers{Log: slog.New(slog.NewTextHandler(&log, nil))}, time.Now()
	for age := time.Minute; age < 91*day; age += time.Hour {
		callers.Saw("billing", lasting(start, 90*day), start.Add(age))
		callers.Saw("mesh", lasting(start, day), start.Add(age))
		callers.Check(start.Add(age))
	}
	for text, want := range map[string]int{"expires soon": 14, "has expired": 1, "caller=billing": 15, "mesh": 0} {
		if got := strings.Count(log.String(), text); got != want {
			t.Errorf("%d lines say %q, want %d", got, text, want)
		}
	}
	if callers.Check(start.Add(93 * day)); len(callers.Ends()) > 0 {
		t.Error("a caller that is gone still counts")
	}
}

func TestOldCertificateCountsWhileAnyProcessUsesIt(t *testing.T) {
	callers, now := &certs.Callers{Log: slog.New(slog.DiscardHandler)}, time.Now()
	old, renewed := lasting(now, 10*day), lasting(now, 90*day)
	for _, inUse := range [][]*x509.Certificate{{old}, {old, renewed}, {renewed}} {
		for i := range 30 {
			now = now.Add(time.Minute)
			callers.Saw("billing", inUse[i%len(inUse)], now)
			callers.Check(now)
		}
		if got := callers.Ends()["billing"]; !got.Equal(inUse[0].NotAfter) {
			t.Errorf("the end is %v, want %v", got, inUse[0].NotAfter)
		}
	}
}

func TestCallersAreBoundedAndKeepRoomForUrgentOnes(t *testing.T) {
	callers, now := &certs.Callers{Log: slog.New(slog.DiscardHandler)}, time.Now()
	for round, life := range []time.Duration{90 * day, 10 * day} {
		for i := range 1100 {
			callers.Saw(fmt.Sprint(life, i), lasting(now, life), now)
		}
		if got := len(callers.Ends()); got != 500*(round+1) {
			t.Errorf("%d callers after those with %v", got, life)
		}
	}
}
