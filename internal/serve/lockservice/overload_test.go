package lockservice

import (
	"strings"
	"testing"
)

func TestListingBeyondTheLimitIsRefusedAtOnce(t *testing.T) {
	s := Service{Shared: NewShared(listingMemory)}
	for range 2 {
		end, err := s.beginListing(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.beginListing(t.Context()); err == nil || !strings.Contains(err.Error(), "the limit is 1") {
			t.Errorf("the second listing: %v", err)
		}
		end()
	}
}
