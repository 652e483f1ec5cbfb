package stores_test

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

func newS3Client(url string, transport s3.HTTPClient) *s3.Client {
	credentials := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: s3test.AccessKey, SecretAccessKey: s3test.SecretKey}, nil
	})
	return s3.New(s3.Options{BaseEndpoint: &url, UsePathStyle: true, Region: s3test.Region, Credentials: credentials, HTTPClient: transport})
}

func recordIn(bucket *s3test.Fake) (open func() arbiter.Store) {
	client := newS3Client("http://127.0.0.1:9", bucket)
	return func() arbiter.Store { return s3arbiter.New(client, s3test.Bucket, "raftlock/billing") }
}

func TestBucketThatIgnoresAConditionGrantsNoLock(t *testing.T) {
	for _, header := range []string{"If-Match", "If-None-Match"} {
		synctest.Test(t, func(t *testing.T) {
			bucket := new(s3test.Fake)
			bucket.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
				r.Header.Del(header)
				serve(w, r)
				return nil
			})
			o := newOutage(t, recordIn(bucket), "")
			o.start(2)
			if o.grantsWithin(2*time.Minute) || o.leader.Load() != nil {
				t.Error("a lock was granted")
			}
			wantText(t, o.Instances()[0].Probe(t.Context()), "the server ignores "+header)
			bucket.Intercept(nil)
			time.Sleep(15 * time.Second)
			if !o.grantsWithin(time.Second) {
				t.Error("no lock was granted after the server was repaired")
			}
		})
	}
}

// TestRequestsToTheBucket checks the figures of docs/guides/without-sql.md, in millions a month.
func TestRequestsToTheBucket(t *testing.T) {
	for _, c := range []struct {
		instances     int
		reads, writes float64
	}{{1, 1.7, 0.9}, {4, 3.1, 1.6}} {
		t.Run(fmt.Sprint(c.instances), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const period, month = time.Minute, 30 * 24 * time.Hour
				bucket := new(s3test.Fake)
				o := newOutage(t, recordIn(bucket), "")
				o.start(c.instances)
				o.Settle()
				time.Sleep(10 * time.Second)
				var reads, writes atomic.Int64
				bucket.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
					if r.Method == http.MethodPut {
						writes.Add(1)
					} else {
						reads.Add(1)
					}
					serve(w, r)
					return nil
				})
				time.Sleep(period)
				monthly := func(n *atomic.Int64) float64 { return float64(n.Load()) * float64(month/period) / 1e6 }
				t.Logf("%.2f million reads and %.2f million writes", monthly(&reads), monthly(&writes))
				if monthly(&reads) > 1.1*c.reads || monthly(&writes) > 1.1*c.writes {
					t.Errorf("the guide says %v and %v", c.reads, c.writes)
				}
			})
		})
	}
}
