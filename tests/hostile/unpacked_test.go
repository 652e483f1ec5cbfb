package hostile

import (
	"bytes"
	"compress/gzip"
	"context"
	"testing"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/embed"
)

// With Authorize, gRPC keeps an unpacked request in a buffer of 32 KiB until its caller stops sending.
func TestBufferOfAnUnpackedRequestIsCounted(t *testing.T) {
	m := openMemberWith(t, embed.Config{
		ListenClient: "127.0.0.1:0",
		Authorize:    func(context.Context, access.Call) (access.Rights, error) { return access.Rights{}, nil },
	})
	var zipped bytes.Buffer
	zip := gzip.NewWriter(&zipped)
	_, _ = zip.Write([]byte("tiny"))
	_ = zip.Close()
	before := inUse()
	for a, calls := connect(t, m), 0; a.settle(); calls += 20 {
		if taken := inUse() - before; taken > 2*budget || calls > 1000 {
			t.Fatalf("%d calls have taken %d MiB, and go on", calls, taken>>20)
		}
		for range 20 {
			a.call(acquire, "grpc-encoding", "gzip")
			a.send(message(1, zipped.Bytes()), 16<<10)
		}
	}
	m.mustHaveClosed(t, true)
}
