package s3arbiter

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

// The object has a sealed record, which has replaced the record "first". Records name the bucket by its primary's ID.
func samples(t *testing.T) map[string][]byte {
	client := s3.New(s3.Options{
		BaseEndpoint: new("http://127.0.0.1:9"), UsePathStyle: true, Region: s3test.Region,
		Credentials: aws.AnonymousCredentials{}, HTTPClient: &s3test.Fake{Habits: s3test.Habits{NoLogin: true}},
	})
	s := New(client, s3test.Bucket, "raftlock/tusd").(*store)
	orPanic(0, s.Swap(t.Context(), "", []byte("first")))
	_, version, primary, err := s.LoadFromPrimary(t.Context())
	orPanic(0, err)
	orPanic(0, s.Swap(t.Context(), version, orPanic(os.ReadFile("../../internal/join/mandate/testdata/a8afdbf4/applications.json"))))
	url := "http://127.0.0.1:9/" + s3test.Bucket + "/raftlock/tusd"
	object := orPanic(client.Options().HTTPClient.Do(orPanic(http.NewRequest(http.MethodGet, url, nil))))
	return map[string][]byte{"object.json": orPanic(json.Marshal(map[string]any{
		"header": object.Header, "body": string(orPanic(io.ReadAll(object.Body))), "primary": primary.ID,
	}))}
}
