package s3arbiter_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMinIO(t *testing.T) { testServer(t, s3test.StartMinIO(t), leavesFewVersions) }

// SeaweedFS takes seconds for each race.
func TestLongSeaweedFS(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	testServer(t, s3test.StartSeaweedFS(t), leavesFewVersions)
}

// Ceph takes a minute. Version 16 ignores conditions in a bucket with versioning.
func TestLongCeph(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	testServer(t, s3test.StartCeph(t), func(t *testing.T, client *s3.Client) {
		for _, key := range []string{"new", "tls"} { // the second is from before versioning
			wantFailure(t, s3arbiter.New(client, s3test.Bucket, key), "with Ceph, use a bucket without versioning")
		}
	})
}

func testServer(t *testing.T, url string, withVersioning func(*testing.T, *s3.Client)) {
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
	t.Run("TLS and the SDK's default checksums", func(t *testing.T) {
		address, err := neturl.Parse(url)
		must(t, err)
		front := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(address))
		defer front.Close()
		secured := s3.New(newClient(front.URL, front.Client()).Options(), func(o *s3.Options) {
			o.RequestChecksumCalculation, o.ResponseChecksumValidation = aws.RequestChecksumCalculationWhenSupported, aws.ResponseChecksumValidationWhenSupported
		})
		renew(t, s3arbiter.New(secured, s3test.Bucket, "tls"), 3)
	})
	t.Run("strangers", func(t *testing.T) { testPolicies(t, client) })

	_, err = client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket: new(s3test.Bucket), VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	})
	must(t, err)
	t.Run("versioning", func(t *testing.T) { withVersioning(t, client) })
}

func leavesFewVersions(t *testing.T, client *s3.Client) {
	conforms(t, client)
	store := s3arbiter.New(client, s3test.Bucket, "tls") // its objects are from before versioning
	renew(t, store, 30)
	for begun := time.Now(); ; <-time.After(100 * time.Millisecond) {
		listed, err := client.ListObjectVersions(t.Context(), &s3.ListObjectVersionsInput{Bucket: new(s3test.Bucket), Prefix: new("tls")})
		must(t, err)
		if len(listed.Versions) <= 4 { // each object also keeps its version "null"
			break
		}
		if time.Since(begun) > time.Minute {
			t.Fatalf("%d versions are left: %q", len(listed.Versions), arbiter.Describe(store).Warnings)
		}
	}
	renew(t, store, 1)
	must(t, store.(io.Closer).Close())
}

func testPolicies(t *testing.T, client *s3.Client) {
	const rule = `{"Effect": "Allow", "Principal": "*", "Action": ["s3:%[1]sObject"], "Resource": ["arn:aws:s3:::uploads/%[1]s/*"]}`
	policy := `{"Version": "2012-10-17", "Statement": [` + fmt.Sprintf(rule, "Get") + "," + fmt.Sprintf(rule, "Put") + "," + fmt.Sprintf(rule, "Delete") + "]}"
	_, err := client.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: new(s3test.Bucket), Policy: &policy})
	must(t, err)
	for key, want := range map[string]bool{"Get/record": true, "private/record": false} {
		if version := renew(t, s3arbiter.New(client, s3test.Bucket, key), 2); strings.HasPrefix(version, arbiter.PublicPrefix) != want {
			t.Errorf("%s has the version %s", key, version)
		}
	}
	_, err = client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: new(s3test.Bucket), Key: new("Put/other")}, func(o *s3.Options) { o.Credentials = nil })
	if err != nil { // SeaweedFS lets no stranger write, whatever the policy says
		renew(t, s3arbiter.New(client, s3test.Bucket, "Put/record"), 1)
		return
	}
	wantFailure(t, s3arbiter.New(client, s3test.Bucket, "Put/record"), "deny anonymous writes")
	wantFailure(t, s3arbiter.New(client, s3test.Bucket, "Delete/record"), "deny anonymous writes")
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
