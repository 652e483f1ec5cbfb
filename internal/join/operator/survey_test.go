package operator

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// names has a frozen address first, and a name server that hangs for one name.
func names(ctx context.Context, host string) ([]string, error) {
	switch host {
	case "peers":
		return []string{"10.0.0.2", "10.0.0.1", "10.0.0.3"}, nil
	case "single":
		return []string{"10.0.0.4"}, nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func answerOrHang(ctx context.Context, t Target) (string, error) {
	switch t.Address {
	case "10.0.0.1:1", "hangs:1":
		<-ctx.Done()
		return "", ctx.Err()
	case "10.0.0.3:1":
		select {
		case <-time.After(time.Second / 2):
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
	return t.Endpoint + "=" + t.Address, nil
}

func TestSurveyHearsAllAndWaitsLittleForTheFrozen(t *testing.T) {
	const all = "[peers:1=10.0.0.2:1 peers:1=10.0.0.3:1 single:1=single:1]"
	for name, c := range map[string]struct {
		timeout, takes time.Duration
		enough         func(string) bool
		want           string
	}{
		"a long timeout":       {time.Minute, stragglerLimit, nil, all},
		"a short timeout":      {3 * time.Second, time.Second, nil, all},
		"one answer is enough": {time.Minute, time.Second / 2, func(s string) bool { return strings.HasSuffix(s, ".3:1") }, all},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				begun := time.Now()
				answered, failed := Survey[string]{Endpoints: []string{"hangs:1", "peers:1", "single:1"}, Lookup: names, Ask: answerOrHang, Enough: c.enough}.Run(ctx)
				var got []string
				for _, r := range answered {
					got = append(got, r.Answer)
				}
				if took := time.Since(begun); fmt.Sprint(got) != c.want || took != c.takes {
					t.Errorf("after %v, it has %v", took, got)
				}
				if len(failed) != 2 || !errors.Is(failed[0].Err, errSilent) || failed[1].Address != "10.0.0.1:1" {
					t.Errorf("the failures are %v", failed)
				}
			})
		})
	}
}
