package s3arbiter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
)

// predecessorKey names the metadata that has a hash of the version which a write has replaced.
const predecessorKey = "raftlock-replaces"

// object is the zero value if it is missing.
type object struct {
	record      []byte
	version     string // the ETag. Records never repeat, so neither does a hash of their content.
	predecessor string
}

// succeeds reports whether the object has directly replaced that version. No other write can have done so.
func (o object) succeeds(version string) bool { return o.predecessor == hash(version) }

func (s *store) get(ctx context.Context) (object, error) {
	out, err := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: &s.key}, withQuickRetries, withoutChecksumWarning)
	if codeOf(err) == "NoSuchKey" { // any other 404 says nothing about the object
		return object{}, nil
	}
	if err != nil {
		return object{}, explain(err)
	}
	defer out.Body.Close()
	record, err := io.ReadAll(io.LimitReader(out.Body, arbiter.MaxRecordBytes+1))
	switch {
	case err != nil:
		return object{}, err
	case aws.ToString(out.ETag) == "":
		return object{}, errors.New("the answer has no ETag: check that the client's endpoint is an S3 server")
	case len(record) == 0, len(record) > arbiter.MaxRecordBytes:
		return object{}, fmt.Errorf("the object is empty or has more than %d KiB, so it is no record: give the arbiter another key", arbiter.MaxRecordBytes>>10)
	}
	return object{record, *out.ETag, out.Metadata[predecessorKey]}, nil
}

// replace sends the record once.
func (s *store) replace(ctx context.Context, version string, record []byte) error {
	in := s.conditionalPut(s.key, version, record)
	in.Metadata = map[string]string{predecessorKey: hash(version)}
	_, err := s.client.PutObject(ctx, in, func(o *s3.Options) { o.Retryer = aws.NopRetryer{} })
	return err
}

// conditionalPut is a write to an object that has the version. With "", the object must be missing.
func (s *store) conditionalPut(key, version string, content []byte) *s3.PutObjectInput {
	in := &s3.PutObjectInput{
		Bucket: &s.bucket, Key: &key, Body: bytes.NewReader(content),
		ContentType: new("text/plain; charset=utf-8"), CacheControl: new("no-store"),
	}
	if version == "" {
		in.IfNoneMatch = new("*")
	} else {
		in.IfMatch = &version
	}
	return in
}

// withQuickRetries replaces the client's policy, whose pauses and quota are for the service's own requests.
// A retry also corrects a skewed clock, so the write that follows a read needs none.
func withQuickRetries(o *s3.Options) {
	o.Retryer = retry.AddWithErrorCodes(retry.NewStandard(func(r *retry.StandardOptions) {
		r.MaxAttempts, r.MaxBackoff, r.RateLimiter = maxWrites, retryPause, ratelimit.None
	}), "ConditionalRequestConflict", "OperationAborted")
}

// withoutChecksumWarning keeps the SDK from logging each read from a server that sends no checksum.
func withoutChecksumWarning(o *s3.Options) { o.DisableLogOutputChecksumValidationSkipped = true }
