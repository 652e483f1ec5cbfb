package s3arbiter

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

const needsConditionalWrites = "use a server with conditional writes, and no proxy that drops or changes If-Match, If-None-Match or ETag"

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

// isRefusal reports whether a write has had no effect because of another write or a deletion.
// After 409, the other one may have failed too.
func isRefusal(err error) bool {
	status := statusOf(err)
	return status == http.StatusPreconditionFailed || status == http.StatusConflict || codeOf(err) == "NoSuchKey"
}

// isTransient reports whether another attempt may succeed.
func isTransient(err error) bool {
	return retry.IsErrorRetryables(retry.DefaultRetryables).IsErrorRetryable(err).Bool()
}

// explain puts the cure before an error of the SDK.
func explain(err error) error {
	if cure := cureFor(err); cure != "" {
		return fmt.Errorf("%s: %w", cure, err)
	}
	return err
}

func cureFor(err error) string {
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
		return "allow s3:GetObject and s3:PutObject for the arbiter's key and for that key with " + checkSuffix +
			", and s3:ListBucket for the bucket, without which a missing object is refused, too"
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		return "check the bucket's name, the client's endpoint, and whether the server needs UsePathStyle"
	case http.StatusNotImplemented, http.StatusPreconditionFailed:
		return "the server refuses a valid conditional write; " + needsConditionalWrites
	}
	if _, unanswered := errors.AsType[*smithyhttp.RequestSendError](err); unanswered {
		return "no answer from the server; check that it is up, the client's endpoint and region, and whether the server needs UsePathStyle"
	}
	return ""
}

func wrongRegion(err error) string {
	region := "the bucket's region"
	if answer, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		if named := answer.Response.Header.Get("X-Amz-Bucket-Region"); named != "" {
			region = fmt.Sprintf("%.64q", named)
		}
	}
	return "the client has the wrong region; set its Region, or AWS_REGION, to " + region
}
