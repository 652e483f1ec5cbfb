package s3arbiter

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/raftlock/raftlock/arbiter"
)

// predecessorKey names the metadata that has a hash of the ETag which a write has replaced.
const predecessorKey = "raftlock-replaces"

// object is the zero value if it is missing.
type object struct {
	content     []byte
	etag        string // contents never repeat, so neither does their hash
	versionID   string // in a bucket with versioning
	predecessor string
}

// succeeds reports whether the object has directly replaced that ETag. No other write can have done so.
func (o object) succeeds(etag string) bool { return o.predecessor == hash(etag) }

func (s *store) get(ctx context.Context, key string) (o object, _ error) {
	var server string
	err := patiently(ctx, func(ctx context.Context) error {
		out, err := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: &key})
		if err != nil {
			server = headerOf(err, "Server")
			return err
		}
		defer out.Body.Close()
		if answer, ok := awsmiddleware.GetRawResponse(out.ResultMetadata).(*smithyhttp.Response); ok {
			server = answer.Header.Get("Server")
		}
		o = object{etag: aws.ToString(out.ETag), versionID: aws.ToString(out.VersionId), predecessor: out.Metadata[predecessorKey]}
		o.content, err = io.ReadAll(io.LimitReader(out.Body, arbiter.MaxRecordBytes+1))
		return err
	})
	switch unsafe := s.noteServer(server); {
	case unsafe != nil:
		return object{}, unsafe
	case codeOf(err) == "NoSuchKey": // any other 404 says nothing about the object
		return object{}, nil
	case err != nil:
		return object{}, explain(err)
	case o.etag == "":
		return object{}, errors.New("the answer has no ETag: check that the client's endpoint is an S3 server")
	case len(o.content) == 0, len(o.content) > arbiter.MaxRecordBytes:
		return object{}, fmt.Errorf("the object is empty or has more than %d KiB, so it is no record: give the arbiter another key", arbiter.MaxRecordBytes>>10)
	}
	return o, nil
}

// replace sends the record once.
func (s *store) replace(ctx context.Context, etag string, record []byte) error {
	in := s.conditionalPut(s.key, s.spelling().of(etag), record)
	in.Metadata = map[string]string{predecessorKey: hash(etag)}
	return send(ctx, func(ctx context.Context) error {
		_, err := s.client.PutObject(ctx, in, withoutRetries)
		return err
	})
}

// conditionalPut is a write to an object that has the ETag. With "", the object must be missing.
func (s *store) conditionalPut(key, etag string, content []byte) *s3.PutObjectInput {
	in := s.put(key, content)
	if etag == "" {
		in.IfNoneMatch = new("*")
	} else {
		in.IfMatch = &etag
	}
	return in
}

func (s *store) put(key string, content []byte) *s3.PutObjectInput {
	in := &s3.PutObjectInput{
		Bucket: &s.bucket, Key: &key, Body: bytes.NewReader(content),
		ContentType: new("text/plain; charset=utf-8"), CacheControl: new("no-store"),
	}
	// Over TLS, the SDK would send its checksum in a trailer, which older Ceph servers do not understand.
	if s.client.Options().RequestChecksumCalculation == aws.RequestChecksumCalculationWhenSupported {
		in.ChecksumCRC32 = new(base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(content))))
	}
	return in
}
