package lockservice

import (
	"strings"
	"testing"
)

func TestListingBeyondTheLimitIsRefusedAtOnce(t *testing.T) {
	l := listings{limit: 1, open: map[string]int64{}}
	for range 2 {
		end, err := l.begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := l.begin(t.Context()); err == nil || !strings.Contains(err.Error(), "the limit is 1") {
			t.Errorf("the second listing: %v", err)
		}
		end()
	}
}
