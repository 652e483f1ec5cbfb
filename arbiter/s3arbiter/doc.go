// Package s3arbiter keeps the arbiter's record in one object of an S3 bucket, for a service that has no SQL
// database. It is a separate module, so that raftlock does not depend on the AWS SDK.
//
//	cfg := embed.Config{Arbiter: s3arbiter.New(s3Client, "acme-locks", "raftlock/tusd")}
//
// The instances need no other setting. They find and trust each other through the object, so whoever
// can write it can join the cluster. Give the arbiter a private bucket of its own. A bucket of users' files
// is the one that gets published through a CDN, which the store cannot see, or scanned at a price for each write.
//
// The client needs s3:GetObject and s3:PutObject for the key and for the key with ".check" appended,
// and s3:ListBucket for the bucket. With versioning, it also needs s3:DeleteObjectVersion for both keys.
// At Tigris, it needs s3:GetBucketLocation, s3:GetBucketPolicyStatus, and a single-region or multi-region bucket.
// The server must have conditional writes, and read what was last written. SeaweedFS before 4.18 is refused.
//
// The [guide] has a complete program, the providers, the costs, and the bucket's settings. We test with MinIO,
// SeaweedFS and Ceph. We have not run Amazon's own S3.
//
// [guide]: https://github.com/raftlock/raftlock/blob/main/docs/guides/without-sql.md
package s3arbiter
