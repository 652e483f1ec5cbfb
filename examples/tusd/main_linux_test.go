package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/internal/testutil/s3test"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	if os.Getenv("AS_REPLICA") != "" {
		main()
		return
	}
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// arbiterBucket is the guide's.
const arbiterBucket = "acme-locks"

type replica struct {
	url string
	cmd *exec.Cmd
}

// startReplica sets the variables of the guide, and keeps the peer port on the loopback interface.
func startReplica(t *testing.T, server string, overrides ...string) replica {
	address, home := testport.Reserve(t), t.TempDir()
	var log testlog.Buffer
	cmd := exec.Command(os.Args[0])
	cmd.Stderr, cmd.Env = &log, []string{
		"AS_REPLICA=1", "HOME=" + home, "AWS_EC2_METADATA_DISABLED=true", "RAFTLOCK_LISTEN_PEER=" + testport.Reserve(t),
		"AWS_ENDPOINT_URL=" + server, "AWS_REGION=" + s3test.Region, "AWS_ACCESS_KEY_ID=" + s3test.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s3test.SecretKey,
		"BUCKET=" + s3test.Bucket, "ARBITER_BUCKET=" + arbiterBucket, "LISTEN=" + address,
	}
	cmd.Env = append(cmd.Env, overrides...)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait() // it may have ended
		if t.Failed() {
			t.Logf("log of %s:\n%s", address, &log)
		}
	})
	return replica{"http://" + address, cmd}
}

func (r replica) awaitReady(t *testing.T) {
	t.Helper()
	for begun := time.Now(); time.Since(begun) < 2*time.Minute; <-time.After(100 * time.Millisecond) {
		if status, _, _ := call(t.Context(), http.MethodGet, r.url+"/readyz", nil); status == http.StatusOK {
			return
		}
	}
	t.Fatalf("%s does not get ready", r.url)
}

// call makes a request of the tus protocol. The status is 0 without an answer.
func call(ctx context.Context, method, url string, body io.Reader, headers ...string) (status int, header http.Header, content []byte) {
	request, _ := http.NewRequestWithContext(ctx, method, url, body) // the arguments are valid
	request.Header.Set("Tus-Resumable", "1.0.0")
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, nil, nil
	}
	defer answer.Body.Close()
	content, _ = io.ReadAll(answer.Body) // the caller compares it
	return answer.StatusCode, answer.Header, content
}

type upload struct {
	path    string
	content []byte
}

func (u upload) offset(t *testing.T, at replica) int {
	t.Helper()
	status, header, _ := call(t.Context(), http.MethodHead, at.url+u.path, nil)
	offset, err := strconv.Atoi(header.Get("Upload-Offset"))
	if err != nil {
		t.Fatalf("HEAD is answered with %d", status)
	}
	return offset
}

func (u upload) patch(ctx context.Context, at replica, offset int, body io.Reader) (status int) {
	status, _, _ = call(ctx, http.MethodPatch, at.url+u.path, body, "Upload-Offset", fmt.Sprint(offset), "Content-Type", "application/offset+octet-stream")
	return status
}

// resume sends some more, and leaves the request open. The bytes exceed the sockets' buffers, so tusd has the lock by then.
func (u upload) resume(t *testing.T, at replica, open *sync.WaitGroup) {
	t.Helper()
	offset := u.offset(t, at)
	body, feed := io.Pipe()
	context.AfterFunc(t.Context(), func() { _ = feed.Close() })
	open.Go(func() { u.patch(t.Context(), at, offset, body) })
	_, err := feed.Write(u.content[offset : offset+step])
	must(t, err)
}

const step = 12 << 20

func createBuckets(t *testing.T, server string) *s3.Client {
	bucket := s3.New(s3.Options{
		BaseEndpoint: &server, UsePathStyle: true, Region: s3test.Region,
		Credentials: credentials.NewStaticCredentialsProvider(s3test.AccessKey, s3test.SecretKey, ""),
	})
	for _, name := range []string{s3test.Bucket, arbiterBucket} {
		_, err := bucket.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name})
		must(t, err)
	}
	return bucket
}

func TestLongRolloutKeepsOpenUploads(t *testing.T) {
	testsize.LongOnly(t)
	server := s3test.StartMinIO(t)
	createBuckets(t, server)
	var open sync.WaitGroup
	t.Cleanup(open.Wait)
	replicas := []replica{startReplica(t, server), startReplica(t, server), startReplica(t, server)}
	uploads := make([]upload, len(replicas))
	for i, r := range replicas {
		r.awaitReady(t)
		uploads[i].content = make([]byte, 3*step)
		_, _ = rand.Read(uploads[i].content) // it never fails
		_, header, _ := call(t.Context(), http.MethodPost, r.url+"/files/", nil, "Upload-Length", fmt.Sprint(3*step))
		uploads[i].path = "/files/" + path.Base(header.Get("Location"))
		uploads[i].resume(t, r, &open)
	}

	for i, old := range replicas {
		replicas[i] = startReplica(t, server)
		replicas[i].awaitReady(t)
		must(t, old.cmd.Process.Signal(syscall.SIGTERM))
		uploads[i].resume(t, replicas[i], &open)
		must(t, old.cmd.Wait())
	}

	for i, u := range uploads { // another replica takes the lock from the open request
		other := replicas[(i+1)%len(replicas)]
		offset := u.offset(t, other)
		if status := u.patch(t.Context(), other, offset, bytes.NewReader(u.content[offset:])); status != http.StatusNoContent || offset == 0 {
			t.Errorf("the last part, from byte %d, is answered with %d", offset, status)
		}
		if _, _, got := call(t.Context(), http.MethodGet, other.url+u.path, nil); !bytes.Equal(got, u.content) {
			t.Errorf("upload %d is corrupt", i)
		}
	}
}

// tusd deletes the object that an ID names, without asking whether that is an upload.
func TestLongUploadIDsStayUnderThePrefix(t *testing.T) {
	testsize.LongOnly(t)
	server := s3test.StartSeaweedFS(t)
	bucket := createBuckets(t, server)
	r := startReplica(t, server, "ARBITER_BUCKET="+s3test.Bucket) // against the guide's advice
	r.awaitReady(t)
	for _, id := range []string{
		"raftlock/tusd.check", "..%2Fraftlock%2Ftusd.check", "%2e%2e/raftlock/tusd.check", "..%5Craftlock%5Ctusd.check",
		"..%252Fraftlock%252Ftusd.check", "a+%2F..%2F..%2Fraftlock%2Ftusd.check", "..",
	} {
		status, _, _ := call(t.Context(), http.MethodDelete, r.url+"/files/"+id+"+x", nil)
		if _, err := bucket.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: new(s3test.Bucket), Key: new("raftlock/tusd.check")}); err != nil {
			t.Fatalf("DELETE of %s was answered with %d, and then: %v", id, status, err)
		}
	}
	_, header, _ := call(t.Context(), http.MethodPost, r.url+"/files/", nil, "Upload-Length", "1")
	if status, _, _ := call(t.Context(), http.MethodDelete, header.Get("Location"), nil); status != http.StatusNoContent {
		t.Errorf("DELETE of an upload is answered with %d", status)
	}
}

func TestLongRecordIsNotBesideTheUploads(t *testing.T) {
	testsize.LongOnly(t)
	server := s3test.StartMinIO(t)
	s3Client := createBuckets(t, server)
	startReplica(t, server).awaitReady(t)
	for bucket, want := range map[string]bool{s3test.Bucket: false, arbiterBucket: true} {
		list, err := s3Client.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket})
		must(t, err)
		if len(list.Contents) > 0 != want {
			t.Errorf("the bucket %s has %d objects", bucket, len(list.Contents))
		}
	}
}
