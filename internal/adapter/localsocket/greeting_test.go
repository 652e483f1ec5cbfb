package localsocket

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

func TestGreetingOfVersion1(t *testing.T) {
	fixture, err := os.ReadFile("testdata/greeting-version1.json")
	if err != nil {
		t.Fatal(err)
	}
	line := strings.TrimSpace(string(fixture)) + "\n"
	stream := strings.NewReader(line + "gRPC")
	got, err := readGreeting(stream)
	if err != nil || got.Arbiter != "billing" || stream.Len() != len("gRPC") {
		t.Fatalf("read %+v, %v, and left %d bytes", got, err, stream.Len())
	}
	var sent bytes.Buffer
	if err := got.Send(&sent); err != nil || sent.String() != line {
		t.Errorf("sent %s, %v", &sent, err)
	}
}

func TestBadGreetingIsAnError(t *testing.T) {
	for _, line := range []string{"", "\n", "{}\n", `{"raftlock_local":2}` + "\n", strings.Repeat(" ", 2*maxGreeting)} {
		if got, err := readGreeting(strings.NewReader(line)); err == nil {
			t.Errorf("%.30q is read as %+v", line, got)
		}
	}
}

func TestSameCluster(t *testing.T) {
	own := Greeting{Cluster: "1", Location: "a"}
	for other, want := range map[Greeting]bool{
		own: true, {Cluster: "1"}: true, {Location: "a"}: true,
		{}: false, {Cluster: "1", Location: "a copy"}: false, {Cluster: "2", Location: "a"}: false,
	} {
		if own.SameCluster(other) != want || other.SameCluster(own) != want {
			t.Errorf("%+v: want %v", other, want)
		}
	}
}
