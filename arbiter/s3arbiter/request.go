package s3arbiter

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

const (
	// maxAttempts is how often a request is sent that fails for another reason than throttling.
	maxAttempts = 4
	// retryPause is short, because a member gives each call only an eighth of its grace period.
	retryPause = 100 * time.Millisecond
	// throttlePause outlasts the limit of Cloudflare R2, which is one write a second for a key.
	throttlePause, throttleJitter = 1050 * time.Millisecond, 250 * time.Millisecond
	// defaultPatience is how long a call without a deadline waits for a server that throttles it.
	defaultPatience = 15 * time.Second
)

// ownHTTPClient has the settings of the SDK's HTTP client, but its own connections. So the store neither waits behind
// the service's uploads, nor closes their connection. It follows no redirect, which would take a probe to another server.
// It is nil for any other kind of client.
func ownHTTPClient(client *s3.Client) *http.Client {
	shared, ok := client.Options().HTTPClient.(*awshttp.BuildableClient)
	if !ok {
		return nil
	}
	return &http.Client{
		Transport: shared.GetTransport(), Timeout: shared.GetTimeout(),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// ownClient is the service's client with the store's retry policy, and with its connections unless those are nil.
func ownClient(client *s3.Client, connections *http.Client) *s3.Client {
	return s3.New(client.Options(), func(o *s3.Options) {
		if connections != nil {
			o.HTTPClient = connections
		}
		o.Retryer, o.RetryMaxAttempts = quickRetries(), 0
		o.DisableLogOutputChecksumValidationSkipped = true // it would log each read from a server that sends no checksum
	})
}

// quickRetries leaves throttling to patiently. A retry also corrects a skewed clock, so the write that follows a read needs none.
func quickRetries() aws.Retryer {
	notThrottled := retry.IsErrorRetryableFunc(func(err error) aws.Ternary {
		if isThrottled(err) {
			return aws.FalseTernary
		}
		return aws.UnknownTernary
	})
	return retry.AddWithErrorCodes(retry.NewStandard(func(r *retry.StandardOptions) {
		r.MaxAttempts, r.MaxBackoff, r.RateLimiter = maxAttempts, retryPause, ratelimit.None
		r.Retryables = slices.Insert(r.Retryables, 0, retry.IsErrorRetryable(notThrottled))
	}), "ConditionalRequestConflict", "OperationAborted")
}

func withoutRetries(o *s3.Options) { o.Retryer = aws.NopRetryer{} }

// send makes a request, and closes its connection if it times out. HTTP/2 would end only the stream,
// and send all further requests over the same dead connection.
func send(ctx context.Context, request func(context.Context) error) error {
	var used atomic.Pointer[net.Conn]
	err := request(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { used.Store(&info.Conn) },
	}))
	if conn := used.Load(); conn != nil && isTimeout(err) {
		if secured, ok := (*conn).(*tls.Conn); ok {
			*conn = secured.NetConn() // TLS would wait to say goodbye
		}
		_ = (*conn).Close() // HTTP/1.1 has closed it already
	}
	return err
}

// patiently sends a request until the server stops throttling it, or the caller's time is up.
func patiently(ctx context.Context, request func(context.Context) error) error {
	for wait := newPatience(ctx); ; {
		err := send(ctx, request)
		if !isThrottled(err) {
			return err
		}
		if !wait.afterThrottling(ctx) {
			return errors.Join(err, ctx.Err())
		}
	}
}

// patience is the time that one call has for pauses.
type patience struct{ end time.Time }

func newPatience(ctx context.Context) patience {
	if deadline, ok := ctx.Deadline(); ok {
		return patience{deadline}
	}
	return patience{time.Now().Add(defaultPatience)}
}

// afterThrottling pauses, and reports whether there is time for another attempt. The last pause leaves some for that.
func (p patience) afterThrottling(ctx context.Context) bool {
	pause := min(throttlePause+rand.N(throttleJitter), time.Until(p.end)*3/4)
	return pause >= retryPause && sleep(ctx, pause)
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
