package s3arbiter

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
)

// maxKeyBytes is the limit of an arbiter's name in SQL. The key is the service's name in the tables of package fence.
const maxKeyBytes = 256

// quote finds the quotes around a key or a part of it, but no apostrophe inside a word.
var quote = regexp.MustCompile(`"|(^|\PL)'|'($|\PL)`)

func (s *store) describe() arbiter.Description {
	d := arbiter.Description{Name: s.key, KeepsSecrets: true}
	address, err := s.resolve()
	if err == nil && strings.HasSuffix(strings.ToLower(address.Hostname()), ".googleapis.com") {
		err = errors.New(googleHasNoConditions)
	}
	if err != nil {
		d.Invalid = fmt.Errorf("s3arbiter: %w", err)
		return d
	}
	s.atTigris.Store(isTigrisHost(address.Hostname()))
	d.Location = hash(address.Host, address.Path)
	d.Route = func(context.Context) (client, server string) { return "", address.Hostname() }
	return d
}

// resolve returns the object's URL. Only the SDK knows it, because a client has several ways to name its
// endpoint. Presigning resolves it without a request, if that needs neither real credentials nor a session.
func (s *store) resolve() (*url.URL, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	offline := s3.WithPresignClientFromClientOptions(func(o *s3.Options) {
		o.DisableS3ExpressSessionAuth = new(true)
		o.Credentials = aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "unused", SecretAccessKey: "unused"}, nil
		})
	})
	request, err := s3.NewPresignClient(s.client).PresignGetObject(context.Background(), &s3.GetObjectInput{Bucket: &s.bucket, Key: &s.key}, offline)
	if err != nil {
		return nil, fmt.Errorf("give the client a Region (AWS_REGION), and an endpoint like https://HOST:PORT unless the server is Amazon's: %w", err)
	}
	return url.Parse(request.URL)
}

func (s *store) validate() error {
	accessPoint, err := arn.Parse(s.bucket)
	isARN := err == nil
	switch {
	case s.client == nil:
		return errors.New("the client is nil")
	case isARN && accessPoint.Region == "":
		return fmt.Errorf("%.100q names no region: give the name of one bucket, because a Multi-Region Access Point could give a lock a holder in each region", s.bucket)
	case strings.ContainsAny(s.bucket, `"'`):
		return fmt.Errorf("invalid bucket %.100q: remove the quotes, which Docker's --env-file keeps", s.bucket)
	case !isARN && (!isPrintable(s.bucket) || strings.ContainsAny(s.bucket, "/ ")):
		return fmt.Errorf("invalid bucket %.100q: want only its name, such as acme-locks, without s3:// or a path", s.bucket)
	case len(s.key) > maxKeyBytes || !isPrintable(s.key) || path.Clean("/"+s.key) != "/"+s.key || s.key != strings.TrimSpace(s.key):
		// Some servers and proxies clean a path, and others do not.
		return fmt.Errorf("invalid key %.100q: want up to %d printable bytes, such as raftlock/billing, with no slash or space at either end, and no //, . or .. in between", s.key, maxKeyBytes)
	case quote.MatchString(s.key):
		return fmt.Errorf("invalid key %.100q: remove the quotes, which Docker's --env-file keeps; an instance with them and one without would be two clusters", s.key)
	}
	return nil
}

func isPrintable(text string) bool {
	return text != "" && utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
}

func hash(parts ...string) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}
