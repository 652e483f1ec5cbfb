package s3arbiter_test

import (
	"context"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"

	"github.com/raftlock/raftlock/arbiter/s3arbiter"
)

// askForEncryption changes only writes, because Amazon refuses a read that asks for encryption.
func askForEncryption(o *s3.Options) {
	encrypt := middleware.InitializeMiddlewareFunc("encrypt", func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
		if put, ok := in.Parameters.(*s3.PutObjectInput); ok {
			put.ServerSideEncryption = types.ServerSideEncryptionAes256 // or ServerSideEncryptionAwsKms, with SSEKMSKeyId
		}
		return next.HandleInitialize(ctx, in)
	})
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error { return stack.Initialize.Add(encrypt, middleware.Before) })
}

// A bucket's policy may deny each write that does not ask for encryption. Give the store a client that asks for it.
func ExampleNew_encryption() {
	s3Client := s3.New(s3.Options{Region: "eu-west-1"}) // the service's client

	store := s3arbiter.New(s3.New(s3Client.Options(), askForEncryption), "acme-locks", "raftlock/tusd")
	fmt.Println(store)
	// Output: s3://acme-locks/raftlock/tusd
}
