package s3arbiter

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// Tigris tests a condition against the last write only in a single-region or multi-region bucket. In a global or
// dual-region one, each region may accept a write to the same ETag. No test from one place can show that.
// See https://www.tigrisdata.com/docs/objects/conditionals/.

// consistentLocation matches one region, such as iad, or one geography, such as usa. Neither global nor a list does.
var consistentLocation = regexp.MustCompile(`^[a-z]{3}$`)

// relocationLimit leaves a renewal its time if a later question for the location hangs.
const relocationLimit = time.Second

func isTigrisHost(name string) bool {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	return strings.HasSuffix(name, ".storage.dev") || strings.HasSuffix(name, ".tigris.dev")
}

// checkLocation refuses a bucket at Tigris unless all regions see its last write. It asks
// again from time to time, because the owner can change the location. If it then gets no answer, the last one stands.
func (s *store) checkLocation(ctx context.Context) error {
	if !s.atTigris.Load() || time.Since(s.locatedAt) < checkInterval {
		return nil
	}
	hasPassed := !s.locatedAt.IsZero()
	if hasPassed {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, relocationLimit)
		defer cancel()
	}
	var location string
	err := patiently(ctx, func(ctx context.Context) error {
		out, err := s.client.GetBucketLocation(ctx, &s3.GetBucketLocationInput{Bucket: &s.bucket})
		if err == nil {
			location = string(out.LocationConstraint)
		}
		return err
	})
	switch {
	case err != nil && hasPassed:
	case cureFor(err) == needsPermissions:
		return fmt.Errorf("allow s3:GetBucketLocation for the bucket, because only some locations at Tigris are safe for locks: %w", err)
	case err != nil:
		return fmt.Errorf("find out the bucket's location: %w", explain(err))
	case !consistentLocation.MatchString(location):
		s.locatedAt = time.Time{}
		return fmt.Errorf("the bucket's location at Tigris is %.64q, so another region may see old data, and a lock could get two holders: "+
			"give the arbiter a single-region or multi-region bucket, which you create with a LocationConstraint such as iad, usa or eur", location)
	}
	s.locatedAt = time.Now()
	return nil
}

const undisclosedWarning = "Tigris does not say whether the arbiter's bucket is public, so it counts as public, and Once is refused: " +
	"allow s3:GetBucketPolicyStatus for the bucket, and restart this instance"

// askIfPublic follows a stranger's read that was refused. Tigris refuses each, and serves a public bucket at other hosts.
// See https://www.tigrisdata.com/docs/buckets/public-bucket/.
func (s *store) askIfPublic(ctx context.Context) (exposure, error) {
	var isPublic *bool
	err := patiently(ctx, func(ctx context.Context) error {
		out, err := s.client.GetBucketPolicyStatus(ctx, &s3.GetBucketPolicyStatusInput{Bucket: &s.bucket})
		if err == nil && out.PolicyStatus != nil {
			isPublic = out.PolicyStatus.IsPublic
		}
		return err
	})
	switch {
	case err != nil && !isDenied(err):
		return notWritable, err
	case isPublic == nil:
		return undisclosed, nil
	case *isPublic:
		return readable, nil
	}
	return private, nil
}
