package jobrecord

import (
	"cmp"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

// Clusters store these keys, so later versions must read them.
var stored = map[string]string{
	"state": "failed", "schedule": "@daily (UTC)", "error": "no disk", "revision": "7", "failures": "2", "interruptions": "1",
	"due": "2026-01-05T00:00:00Z", "retry_at": "2026-01-05T00:00:09.5Z", "next": "2026-01-05T00:00:09.5Z", "owed": "2026-01-04T00:00:00Z",
	"changed": "2026-01-01T12:00:00Z", "succeeded_at": "2026-01-03T00:00:01Z", "failed_at": "2026-01-05T00:00:07.5Z",
}

func TestStoredRecordIsReadWhole(t *testing.T) {
	if r, err := Parse(&client.LockInfo{Metadata: stored}); err != nil || !maps.Equal(r.Metadata(), stored) {
		t.Errorf("record %+v, error %v", r, err)
	}
}

func TestBadRecordNamesItsKey(t *testing.T) {
	for key, value := range map[string]string{"state": "odd", "due": "", "next": "soon", "failures": "-1"} {
		bad := maps.Clone(stored)
		bad[key] = value
		if _, err := Parse(&client.LockInfo{Metadata: bad}); err == nil || !strings.Contains(err.Error(), "its "+key) {
			t.Errorf("%s=%q: %v", key, value, err)
		}
	}
}

func TestOrderOfRecords(t *testing.T) {
	ascending := []Record{
		{Due: time.Unix(9, 0), State: Done, Token: 9}, // a second first record
		{Due: time.Unix(1, 0), State: Done, Token: 8},
		{Due: time.Unix(2, 0), State: Started, Revision: 1, Token: 7},
		{Due: time.Unix(2, 0), State: Failed, Revision: 3, Token: 6},
		{Due: time.Unix(2, 0), State: Done, Revision: 2, Token: 4}, // a late success
		{Due: time.Unix(2, 0), State: Done, Revision: 2, Token: 5}, // its copy
		{Due: time.Unix(3, 0), State: Started, Revision: 1, Token: 1},
	}
	for i, a := range ascending {
		for j, b := range ascending {
			if got := Compare(a, b); got != cmp.Compare(i, j) {
				t.Errorf("records %d and %d compare as %d", i, j, got)
			}
		}
	}
}
