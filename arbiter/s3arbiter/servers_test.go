package s3arbiter_test

import (
	"crypto/rand"
	"net/http"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMinIO(t *testing.T) { testServer(t, s3test.StartMinIO(t)) }

// SeaweedFS takes seconds for each race.
func TestLongSeaweedFS(t *testing.T) {
	testsize.LongOnly(t)
	testServer(t, s3test.StartSeaweedFS(t))
}

func testServer(t *testing.T, url string) {
	transport := &http.Client{Transport: &http.Transport{}}
	client := newClient(url, transport)
	_, err := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new(s3test.Bucket)})
	must(t, err)
	conforms(t, client)

	t.Run("wrong bucket", func(t *testing.T) {
		wantFailure(t, s3arbiter.New(client, "uplaods", key), "the bucket does not exist")
		if _, err := client.HeadBucket(t.Context(), &s3.HeadBucketInput{Bucket: new("uplaods")}); err == nil {
			t.Error("the bucket was created")
		}
	})
	t.Run("wrong secret key", func(t *testing.T) {
		wrong := s3.New(newClient(url, transport).Options(), func(o *s3.Options) { o.Credentials = credentials("wrong") }) // a used signer keeps its key
		wantFailure(t, s3arbiter.New(wrong, s3test.Bucket, key), "credentials")
	})
	t.Run("no permission", func(t *testing.T) {
		anonymous := s3.New(client.Options(), func(o *s3.Options) { o.Credentials = nil })
		wantFailure(t, s3arbiter.New(anonymous, s3test.Bucket, key), "s3:ListBucket")
	})
	t.Run("versioning", func(t *testing.T) {
		_, err := client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
			Bucket: new(s3test.Bucket), VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
		})
		must(t, err)
		conforms(t, client)
	})
}

func conforms(t *testing.T, client *s3.Client) {
	arbitertest.Run(t, func(t *testing.T) arbitertest.Record {
		key := "raftlock/" + rand.Text()
		return arbitertest.Record{
			Open: func() arbiter.Store { return s3arbiter.New(client, s3test.Bucket, key) },
			Delete: func() error {
				_, err := client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new(s3test.Bucket), Key: &key})
				return err
			},
		}
	})
}
