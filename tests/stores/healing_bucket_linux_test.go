package stores_test

import (
	"flag"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

var bucketServer = flag.String("arbiter.bucket", "", "the server of TestHealingWithABucket: minio or weed")

// TestHealingWithABucket runs the operations guide's table of events with processes that have no setting but their bucket.
func TestHealingWithABucket(t *testing.T) {
	start := map[string]func(testing.TB) string{"minio": s3test.StartMinIO, "weed": s3test.StartSeaweedFS}[*bucketServer]
	if start == nil || !*ownHosts {
		t.Skip("is a measurement: make bucket-table")
	}
	needRouter(t)
	cfg := fleetConfig{program: buildService(t), driver: "s3", bucketURL: start(t), grace: defaultGrace, ttl: defaultTTL, timed: true, withoutJoin: true}
	_, err := cfg.bucket().CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new(s3test.Bucket)})
	must(t, err)
	must(t, s3arbiter.New(cfg.bucket(), s3test.Bucket, "warm-up").Swap(t.Context(), "", []byte("a new server's first write is slow")))
	runRows(t, cfg, slices.Concat([]healingRow{
		{name: "finished work after a kill of all", run: func(f *fleet) { rememberWork(f, false) }},
		{name: "the power of the only machine is cut", run: func(f *fleet) { cutPower(f, 1, 1, f.healTime()) }},
		{name: "two of three are killed", run: func(f *fleet) { replaceVoters(f, 2) }},
		{name: "the old cluster is hidden", run: hideOldCluster},
		{name: "the bucket hangs", run: func(f *fleet) { loseDatabase(f, stalled, "") }},
		{name: "the only instance is rolled out behind a closed port", run: rollBehindClosedPort},
		{name: "a rollout", run: rollAtWork},
		{name: "the only instance is interrupted", run: interruptOnlyInstance},
		{name: "the only instance restarts while the bucket is down", run: func(f *fleet) { restartWithoutDatabase(f, false) }},
		{name: "scaled to zero", run: scaleToZero},
		{name: "the only container restarts in its pod", run: func(f *fleet) { restartContainer(f, true, "home", "tmp") }},
		{name: "three containers restart in their pods", run: func(f *fleet) { restartThreeContainers(f, false, "home", "tmp") }},
		{name: "the power of one of three is cut", run: func(f *fleet) { cutPower(f, 1, 3, 5*time.Second) }},
		{name: "the leader of two is killed", run: func(f *fleet) { killOneOfTwo(f, 0) }},
		{name: "first start of 4", run: func(f *fleet) { f.firstStart(4) }},
	}, leaderRows))
}

// bucket is a client without a proxy.
func (c fleetConfig) bucket() *s3.Client {
	return newS3Client(c.bucketURL, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}})
}

func (c fleetConfig) bucketAddress() string { return strings.TrimPrefix(c.bucketURL, "http://") }

func (f *fleet) recordInBucket() []byte {
	f.t.Helper()
	record, _, err := s3arbiter.New(f.bucket(), s3test.Bucket, f.record).Load(f.t.Context())
	must(f.t, err)
	return record
}

func rollAtWork(f *fleet) {
	f.firstStart(3)
	f.work(f.remote)
	f.awaitWork(f.remote)
	for _, old := range f.instances() {
		next := f.replace(old)
		f.serves(next, "an instance is replaced", old.endedAt, time.Second)
	}
	f.keep(f.remote)
}
