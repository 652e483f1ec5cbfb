package s3arbiter_test

import (
	"testing"

	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

func TestServerOnWhichTwoWritesWinIsRefused(t *testing.T) {
	const cure = "upgrade SeaweedFS to 4.18"
	for _, server := range []string{"SeaweedFS 30GB 4.09", "SeaweedFS 8000GB 4.17", "SeaweedFS S3 30GB 3.99 d4d2e511e"} {
		fake := &s3test.Fake{Habits: s3test.Habits{Server: server}}
		wantFailure(t, s3arbiter.New(newClient(fakeURL, fake), s3test.Bucket, key), cure)
		if n := fake.Versions(); n != 0 {
			t.Errorf("the store has written %d objects to %s", n, server)
		}
	}
	inSite(t, "until its upgrade", func(t *testing.T, s *site) {
		s.Server = "SeaweedFS 30GB 4.17"
		wantFailure(t, s.store, cure)
		s.Server = "SeaweedFS 30GB 4.18"
		s.want("first")
		renew(t, s.store, 1)
	})
	for _, server := range []string{"SeaweedFS 30GB 4.18", "SeaweedFS 30GB 4.100", "SeaweedFS 30GB 5.00", "SeaweedFS S3", "nginx/1.24.0", "MinIO"} {
		inSiteWith(t, "but not "+server, s3test.Habits{Server: server}, func(_ *testing.T, s *site) { s.want("first") })
	}
}
