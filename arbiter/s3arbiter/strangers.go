package s3arbiter

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// exposure is what the store has found out about requests without credentials.
type exposure int32

const (
	unprobed     exposure = iota
	notWritable           // reads are probed as soon as there is a record
	private               // strangers can do nothing
	readable              // strangers can read the record
	undisclosed           // the server does not say whether they can
	writable              // strangers can write or delete objects
	withoutLogin          // a development server, which takes any key
)

var errWritable = errors.New("anybody may write or delete the arbiter's objects without credentials, and so join the cluster, or give a lock two holders: " +
	"deny anonymous writes for the arbiter's key and for that key with " + checkSuffix + " in the bucket's policy, and then restart this instance")

// A probe is a request that a stranger might make. It returns errNotS3 for the answer of a login page.
type probe func(ctx context.Context, as func(*s3.Options)) error

var errNotS3 = errors.New("the answer is not that of an S3 server")

// checkStrangers makes each probe once, and reports whether anybody may read the record.
func (s *store) checkStrangers(ctx context.Context, hasRecord bool) (isReadable bool, err error) {
	found := exposure(s.exposure.Load())
	if found == unprobed {
		found, err = s.probeWrites(ctx)
	}
	if found == notWritable && hasRecord {
		found, err = s.probeReads(ctx)
	}
	s.exposure.Store(int32(found))
	switch {
	case err != nil:
		return false, fmt.Errorf("find out what a request without credentials may do: %w", explain(err))
	case found == writable:
		return false, errWritable
	}
	return found == readable || found == undisclosed, nil
}

// probeWrites uses the check's object, so that a success does no harm.
func (s *store) probeWrites(ctx context.Context) (exposure, error) {
	for _, request := range []probe{s.strangerWrites, s.strangerDeletes} {
		isOpen, err := isAllowed(ctx, request, nil)
		if err != nil {
			return unprobed, err
		}
		if !isOpen {
			continue
		}
		switch takesAnyKey, err := isAllowed(ctx, request, aws.CredentialsProviderFunc(madeUpKey)); {
		case err != nil:
			return unprobed, err
		case takesAnyKey:
			return withoutLogin, nil
		}
		return writable, nil
	}
	return notWritable, nil
}

func (s *store) probeReads(ctx context.Context) (exposure, error) {
	switch isOpen, err := isAllowed(ctx, s.strangerReads, nil); {
	case err != nil:
		return notWritable, err
	case isOpen:
		return readable, nil
	case s.atTigris.Load():
		return s.askIfPublic(ctx)
	}
	return private, nil
}

// isAllowed makes a request with other credentials, or with none. It fails if the answer leaves the question open.
func isAllowed(ctx context.Context, request probe, credentials aws.CredentialsProvider) (bool, error) {
	err := patiently(ctx, func(ctx context.Context) error {
		return request(ctx, func(o *s3.Options) { o.Credentials, o.DisableS3ExpressSessionAuth = credentials, new(true) })
	})
	if errors.Is(err, errNotS3) || isDenied(err) {
		return false, nil
	}
	return err == nil, err
}

func madeUpKey(context.Context) (aws.Credentials, error) {
	return aws.Credentials{AccessKeyID: "RAFTLOCKMADEUPKEY000", SecretAccessKey: "made-up"}, nil
}

func (s *store) strangerWrites(ctx context.Context, as func(*s3.Options)) error {
	out, err := s.client.PutObject(ctx, s.put(s.checkKey(), checkContent()), as)
	if err == nil && out.ETag == nil {
		return errNotS3
	}
	return err
}

func (s *store) strangerDeletes(ctx context.Context, as func(*s3.Options)) error {
	out, err := s.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &s.bucket, Key: new(s.checkKey())}, as)
	if err != nil {
		return err
	}
	if answer, ok := awsmiddleware.GetRawResponse(out.ResultMetadata).(*smithyhttp.Response); ok && answer.StatusCode != http.StatusNoContent {
		return errNotS3
	}
	return nil
}

func (s *store) strangerReads(ctx context.Context, as func(*s3.Options)) error {
	out, err := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: &s.key}, as)
	if err != nil {
		return err
	}
	defer out.Body.Close()
	if out.ETag == nil {
		return errNotS3
	}
	return nil
}
