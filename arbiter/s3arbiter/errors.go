package s3arbiter

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

const (
	needsConditionalWrites = "use a server with conditional writes, and no proxy that drops or changes If-Match, If-None-Match or ETag; with Ceph, use a bucket without versioning"
	refusesValidWrite      = "the server refuses a valid conditional write; " + needsConditionalWrites
	needsPermissions       = "allow s3:GetObject and s3:PutObject for the arbiter's key and for that key with " + checkSuffix +
		", and s3:ListBucket for the bucket, without which a missing object is refused, too"
	googleHasNoConditions = "the S3 interface of Google Cloud Storage has no If-Match or If-None-Match for writes, so a lock could get two holders; " +
		"use a SQL database or a Kubernetes Lease as the arbiter"
)

// codeOf returns S3's error code, or "".
func codeOf(err error) string {
	if refusal, ok := errors.AsType[smithy.APIError](err); ok {
		return refusal.ErrorCode()
	}
	return ""
}

// statusOf returns the HTTP status, or 0 without an answer.
func statusOf(err error) int {
	if answer, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		return answer.HTTPStatusCode()
	}
	return 0
}

// headerOf returns a header of the answer, or "".
func headerOf(err error, name string) string {
	if answer, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		return answer.Response.Header.Get(name)
	}
	return ""
}

// isRefusal reports whether a write has had no effect because of another write, a deletion or a rate limit.
// After 409, the other one may have failed too.
func isRefusal(err error) bool {
	status := statusOf(err)
	return status == http.StatusPreconditionFailed || status == http.StatusConflict || status == http.StatusTooManyRequests || codeOf(err) == "NoSuchKey"
}

// isTransient reports whether another attempt may succeed.
func isTransient(err error) bool {
	return retry.IsErrorRetryables(retry.DefaultRetryables).IsErrorRetryable(err).Bool()
}

// isThrottled reports whether the server has asked the client to slow down.
func isThrottled(err error) bool {
	_, hasCode := retry.DefaultThrottleErrorCodes[codeOf(err)]
	return hasCode || statusOf(err) == http.StatusTooManyRequests || strings.HasPrefix(codeOf(err), "SlowDown") // MinIO adds Read or Write
}

// isDenied reports whether the server has answered with a refusal that a repeat would get, too.
func isDenied(err error) bool {
	status := statusOf(err)
	return status >= http.StatusMultipleChoices && status != http.StatusConflict && !isThrottled(err) && !isTransient(err)
}

func isTimeout(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return errors.Is(err, context.DeadlineExceeded) || ok && timeout.Timeout()
}

// explainWrite is explain for a write, which follows a read that was allowed.
func explainWrite(err error) error {
	if cureFor(err) == needsPermissions {
		return fmt.Errorf("allow s3:PutObject for the arbiter's key and for that key with %s; if the bucket's policy demands encryption, "+
			"let the client set ServerSideEncryption as the example of s3arbiter.New shows, and allow the use of the KMS key: %w", checkSuffix, err)
	}
	return explain(err)
}

// explain puts the cure before an error of the SDK.
func explain(err error) error {
	if cure := cureFor(err); cure != "" {
		return fmt.Errorf("%s: %w", cure, err)
	}
	return err
}

func cureFor(err error) string {
	switch {
	case headerOf(err, "X-Guploader-Uploadid") != "": // behind a name of its own; Google also refuses the SDK's signatures
		return googleHasNoConditions
	case isThrottled(err):
		return "the server has asked to slow down for all the time that the call had; use a longer ArbiterGrace, or a bucket with less load"
	}
	switch codeOf(err) {
	case "NoSuchBucket", "InvalidBucketName":
		return "the bucket does not exist; correct its name or the client's endpoint, or create it"
	case "PermanentRedirect", "TemporaryRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException", "InvalidRegion":
		return wrongRegion(err)
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken":
		return "the server does not accept the client's credentials; correct or renew them"
	case "RequestTimeTooSkewed":
		return "this machine's clock differs too much from the server's; synchronize both"
	}
	switch statusOf(err) {
	case http.StatusMovedPermanently:
		return wrongRegion(err)
	case http.StatusForbidden:
		return needsPermissions
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		return "check the bucket's name, the client's endpoint, and whether the server needs UsePathStyle"
	case http.StatusNotImplemented, http.StatusPreconditionFailed:
		return refusesValidWrite
	}
	if _, unanswered := errors.AsType[*smithyhttp.RequestSendError](err); unanswered {
		return "no answer from the server; check that it is up, the client's endpoint and region, and whether the server needs UsePathStyle"
	}
	return ""
}

func wrongRegion(err error) string {
	region := "the bucket's region"
	if named := headerOf(err, "X-Amz-Bucket-Region"); named != "" {
		region = fmt.Sprintf("%.64q", named)
	}
	return "the client has the wrong region; set its Region, or AWS_REGION, to " + region
}
