package main

import (
	"context"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

func init() {
	if os.Getenv("DRIVER") == "s3" {
		openArbiter = openBucket
	}
}

func openBucket(_, url, key string) arbiter.Store {
	credentials := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: s3test.AccessKey, SecretAccessKey: s3test.SecretKey}, nil
	})
	return s3arbiter.New(s3.New(s3.Options{BaseEndpoint: &url, UsePathStyle: true, Region: s3test.Region, Credentials: credentials}), s3test.Bucket, key)
}
