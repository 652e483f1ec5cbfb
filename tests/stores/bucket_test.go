package stores_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/schedule"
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

// readRecord returns the record with its finished work unpacked.
func readRecord(t *testing.T, open func() arbiter.Store) string {
	data, _, err := open().Load(t.Context())
	must(t, err)
	work, err := mandate.Peek(data).Work.Beyond(0, 0)
	must(t, err)
	return fmt.Sprint(string(data), work)
}

// opaque hides all that a wrapper can hide.
type opaque struct{ arbiter.PrimaryStore }

func (opaque) Describe() arbiter.Description { return arbiter.Description{KeepsSecrets: true} }

func TestReadableBucketShowsNothingPrivate(t *testing.T) {
	for _, instances := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			open := recordIn(&s3test.Fake{Habits: s3test.Habits{PublicReads: true}})
			o := newOutage(t, func() arbiter.Store { return opaque{open().(arbiter.PrimaryStore)} }, "")
			o.start(instances)
			for _, i := range o.Instances() { // the first call waits for the first leader
				ran, err := client.Once(t.Context(), i.Client(), "private-name", time.Hour, func(context.Context, int64) error { return nil }, client.WithTTL(time.Hour))
				if ran || !errors.Is(err, client.ErrPermissionDenied) {
					t.Errorf("Once returns %v, %v", ran, err)
				}
				wantText(t, err, "deny anonymous reads")
			}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			runs := 0
			_ = schedule.Run(ctx, o.Instances()[0].Client(), "report", "@every 5s", func(context.Context, time.Time, int64) error {
				runs++
				return errors.New("private-error")
			}, schedule.WithMaxAttempts(1))
			if runs < 3 || !o.grantsWithin(time.Second) {
				t.Errorf("the job has run %d times, or no lock is granted", runs)
			}
			running := readRecord(t, open)
			o.Stop(o.Instances()...)
			for _, record := range []string{running, readRecord(t, open)} {
				if strings.Contains(record, "private-") || !strings.Contains(record, "report:job") {
					t.Errorf("the record is %s", record)
				}
			}
		})
	}
}

func TestWorkFromBeforeTheBucketWasReadableStaysFinished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := new(s3test.Fake)
		o := newOutage(t, recordIn(bucket), "")
		for start := range 3 {
			bucket.PublicReads = start > 0
			o.start(1)
			if ran := o.sendInvoice(); ran != (start == 0) {
				t.Errorf("at start %d, Once returns %v", start, ran)
			}
			o.Stop(o.Instances()...)
		}
	})
}

// The last write of a stop follows that of the finished work at once.
func TestClusterOnEachKindOfBucket(t *testing.T) {
	for name, habits := range map[string]s3test.Habits{"Ceph": {UnquotedETags: true}, "R2": {WriteGap: time.Second}, "versioning": {Versioning: true}} {
		for _, instances := range []int{1, 3} {
			t.Run(fmt.Sprint(name, "/", instances), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					bucket := &s3test.Fake{Habits: habits}
					o := newOutage(t, recordIn(bucket), "")
					o.start(instances)
					o.Settle()
					time.Sleep(testsize.Pick(30*time.Second, 10*time.Minute))
					o.sendInvoice()
					o.Stop(o.Instances()...)
					o.start(instances)
					if !o.grantsWithin(15*time.Second) || o.sendInvoice() {
						t.Error("the successor waits as after a crash, or repeats the work")
					}
					if n := bucket.Versions(); n > 5 {
						t.Errorf("the bucket has %d versions", n)
					}
				})
			})
		}
	}
}

// TestRequestsOfAJob checks the guide's figure for a run.
func TestRequestsOfAJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const runs, writesPerRun = 10, 2
		bucket := new(s3test.Fake)
		o := newOutage(t, recordIn(bucket), "")
		o.start(3)
		o.Settle()
		var reads, writes atomic.Int64
		bucket.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			map[bool]*atomic.Int64{true: &writes, false: &reads}[r.Method == http.MethodPut].Add(1)
			serve(w, r)
			return nil
		})
		time.Sleep(runs * 20 * time.Second)
		idleReads, idleWrites := reads.Swap(0), writes.Swap(0)
		ctx, cancel := context.WithTimeout(t.Context(), runs*20*time.Second)
		defer cancel()
		_ = schedule.Run(ctx, o.Instances()[0].Client(), "report", "@every 20s", func(context.Context, time.Time, int64) error {
			time.Sleep(4 * time.Second)
			return nil
		})
		moreReads, moreWrites := reads.Load()-idleReads, writes.Load()-idleWrites
		t.Logf("%d runs add %d reads and %d writes", runs, moreReads, moreWrites)
		if moreWrites > 1.3*runs*writesPerRun || moreReads > 1.3*runs*2*writesPerRun {
			t.Errorf("the guide says %d writes and twice as many reads for a run", writesPerRun)
		}
	})
}

// The leader writes as often as the bucket allows. The followers still need their turns.
func TestLongBusyClusterAtOneWriteASecond(t *testing.T) {
	testsize.LongOnly(t)
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t, recordIn(&s3test.Fake{Habits: s3test.Habits{WriteGap: time.Second}}), "")
		o.start(3)
		o.Settle()
		done := 0
		for end := time.Now().Add(90 * time.Second); time.Now().Before(end); done++ {
			_, err := client.Once(t.Context(), o.Instances()[0].Client(), fmt.Sprint("invoice/", done), time.Hour, func(context.Context, int64) error { return nil })
			must(t, err)
		}
		t.Logf("%d calls of Once", done)
		o.Kill(o.Instances()[0])
		if done < 30 || !o.grantsWithin(5*time.Second) {
			t.Errorf("after %d calls of Once and a crash, no lock is granted", done)
		}
	})
}
