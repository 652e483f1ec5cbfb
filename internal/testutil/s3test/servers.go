package s3test

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// The credentials of the real servers' administrator.
const AccessKey, SecretKey, Region = "raftlock", "raftlock-test", "us-east-1"

// StartMinIO returns the URL of a server without buckets. It skips the test if minio is not in PATH.
func StartMinIO(tb testing.TB) (url string) {
	address := testport.Reserve(tb)
	env := []string{"MINIO_ROOT_USER=" + AccessKey, "MINIO_ROOT_PASSWORD=" + SecretKey, "MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off"}
	start(tb, "http://"+address+"/minio/health/cluster", env, "minio", "server", "--quiet", "--address", address, "data")
	return "http://" + address
}

// StartSeaweedFS is [StartMinIO] for the program weed.
func StartSeaweedFS(tb testing.TB) (url string) {
	args := []string{
		"server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=16", "-volume.max=100",
		"-s3", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock",
	}
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		for _, flag := range []string{".port=", ".port.grpc="} {
			address := testport.Reserve(tb)
			_, port, _ := net.SplitHostPort(address)
			args = append(args, "-"+part+flag+port)
			if part+flag == "s3.port=" {
				url = "http://" + address
			}
		}
	}
	start(tb, url+"/healthz", []string{"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey}, "weed", args...)
	return url
}

// start runs a server until the test ends, and waits until health answers with 200.
func start(tb testing.TB, health string, env []string, program string, args ...string) {
	tb.Helper()
	log := launch(tb, env, program, args...)
	probe := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	for begun := time.Now(); time.Since(begun) < 2*time.Minute; <-time.After(100 * time.Millisecond) {
		if answer, err := probe.Get(health); err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK {
			return
		}
	}
	tb.Fatalf("%s %s does not start:\n%s", program, strings.Join(args, " "), log)
}

// launch runs a program until the test ends.
func launch(tb testing.TB, env []string, program string, args ...string) *testlog.Buffer {
	tb.Helper()
	skipWithout(tb, program)
	var log testlog.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = testsize.MemoryDir(tb), &log, &log
	cmd.Env = append(env, "HOME="+cmd.Dir, "PATH="+os.Getenv("PATH"), "AWS_EC2_METADATA_DISABLED=true")
	if err := cmd.Start(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return &log
}

func skipWithout(tb testing.TB, program string) {
	tb.Helper()
	if _, err := exec.LookPath(program); err != nil {
		tb.Skipf("%s is not installed", program)
	}
}
