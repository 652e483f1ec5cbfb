package s3arbiter_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

// offlineClient fails the test if it makes a request, or asks for credentials.
func offlineClient(t *testing.T, change func(*s3.Options)) *s3.Client {
	fake := new(s3test.Fake)
	fake.Intercept(func(_ http.ResponseWriter, r *http.Request, _ http.HandlerFunc) error {
		t.Errorf("a request to %v", r.URL)
		return nil
	})
	return s3.New(newClient(fakeURL, fake).Options(), change, func(o *s3.Options) {
		o.Credentials = aws.CredentialsProviderFunc(func(ctx context.Context) (aws.Credentials, error) {
			t.Error("a request for credentials")
			return credentials(s3test.SecretKey)(ctx)
		})
	})
}

func asItIs(*s3.Options) {}

func TestInvalidArguments(t *testing.T) {
	client := offlineClient(t, asItIs)
	wantInvalid := func(store arbiter.Store, text string) {
		t.Helper()
		wantUnknown(t, arbiter.Describe(store).Invalid, text)
		wantFailure(t, store, text)
	}
	wantInvalid(s3arbiter.New(nil, "uploads", key), "the client is nil")
	wantInvalid(s3arbiter.New(offlineClient(t, func(o *s3.Options) { o.Region = "" }), "uploads", key), "AWS_REGION")
	wantInvalid(s3arbiter.New(offlineClient(t, func(o *s3.Options) { o.BaseEndpoint = new("localhost:9000") }), "uploads", key), "https://HOST:PORT")
	wantInvalid(s3arbiter.New(client, "arn:aws:s3::123456789012:accesspoint/abcdef.mrap", key), "a holder in each region")
	wantInvalid(s3arbiter.New(offlineClient(t, func(o *s3.Options) { o.BaseEndpoint = new("https://storage.googleapis.com") }), "uploads", key), "Google Cloud Storage")
	for _, bucket := range []string{"", "s3://uploads", "uploads/locks", "uploads\r", `"uploads"`, " uploads"} {
		wantInvalid(s3arbiter.New(client, bucket, key), "invalid bucket")
	}
	for _, bucket := range []string{`"uploads"`, `'uploads'`, `"arn:aws:s3:us-east-1:123456789012:accesspoint/uploads"`} {
		wantInvalid(s3arbiter.New(client, bucket, key), "remove the quotes")
	}
	for _, key := range []string{"", "/a", "a/", "a//b", "../a", "a/./b", ".", "a\n", "a ", "\xff", strings.Repeat("k", 257), `"a/b"`, `'a/b'`, `a/"b"`, `'a'/b`, `a-'b'-c`} {
		wantInvalid(s3arbiter.New(client, "uploads", key), "invalid key")
	}
	for _, key := range []string{"a", ".locks/a.json", "my service/é+1?#%", "bob's/locks", strings.Repeat("k", 256)} {
		must(t, arbiter.Describe(s3arbiter.New(client, "uploads", key)).Invalid)
	}
}

func TestLocationNamesServerBucketAndKey(t *testing.T) {
	location := func(change func(*s3.Options), bucket, key string) string {
		d := arbiter.Describe(s3arbiter.New(offlineClient(t, change), bucket, key))
		must(t, d.Invalid)
		return d.Location
	}
	byRegion := func(o *s3.Options) { o.BaseEndpoint, o.UsePathStyle = nil, false }
	all := []string{
		"",
		location(asItIs, "uploads", key),
		location(asItIs, "uploads", key+"2"),
		location(asItIs, "staging", key),
		location(func(o *s3.Options) { o.BaseEndpoint = new("http://127.0.0.1:10") }, "uploads", key),
		location(byRegion, "uploads", key),
		location(byRegion, "uploads--use1-az4--x-s3", key),
		location(byRegion, "arn:aws:s3:us-east-1:123456789012:accesspoint/locks", key),
	}
	seen := map[string]bool{}
	for _, l := range all {
		seen[l] = true
	}
	if len(seen) != len(all) || location(asItIs, "uploads", key) != all[1] {
		t.Errorf("the locations are %q", all)
	}
}

func TestRouteNamesTheServer(t *testing.T) {
	if _, server := arbiter.Describe(s3arbiter.New(offlineClient(t, asItIs), "uploads", key)).Route(t.Context()); server != "127.0.0.1" {
		t.Errorf("the server is %q", server)
	}
}

// A service that moves to a replica of its bucket must see a failover, but not one that gets a new endpoint.
func TestPrimaryIsTheBucket(t *testing.T) {
	fake := new(s3test.Fake)
	fake.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
		r.URL.Path = strings.Replace(r.URL.Path, "replica", s3test.Bucket, 1)
		serve(w, r)
		return nil
	})
	primary := func(url, bucket string) string {
		_, _, from, err := s3arbiter.New(newClient(url, fake), bucket, key).(arbiter.PrimaryStore).LoadFromPrimary(t.Context())
		must(t, err)
		return from.ID
	}
	if id := primary(fakeURL, s3test.Bucket); id == primary(fakeURL, "replica") || id != primary("http://localhost:9", s3test.Bucket) {
		t.Error("the primary does not follow the bucket")
	}
}
