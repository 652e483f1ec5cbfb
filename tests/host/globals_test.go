package host

import (
	"database/sql"
	"expvar"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/encoding"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	_ "github.com/raftlock/raftlock/embed"
	_ "github.com/raftlock/raftlock/oteltrace"
	_ "github.com/raftlock/raftlock/prommetrics"
)

const page, reference = "../../docs/guides/troubleshooting.md", "../../docs/reference/messages.md"

// With HOST_PROTO, this program registers a file of that path, as generated code does.
func init() {
	name := os.Getenv("HOST_PROTO")
	if name == "" {
		return
	}
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{Name: &name, Package: new("shop")}, nil)
	if err == nil {
		err = protoregistry.GlobalFiles.RegisterFile(file)
	}
	if err != nil {
		panic(err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	must(t, err)
	return string(text)
}

func TestRemediesForAHostsOwnAuthProto(t *testing.T) {
	const (
		words     = `file "auth.proto" is already registered`
		directory = "shop/auth.proto"
		variable  = "GOLANG_PROTOBUF_REGISTRATION_CONFLICT="
	)
	self, err := os.Executable()
	must(t, err)
	for _, tc := range []struct {
		file, policy, onPage string
		starts               bool
	}{{"auth.proto", "", words, false}, {directory, "", directory, true}, {"auth.proto", "warn", variable + "warn", true}} {
		host := exec.CommandContext(t.Context(), self, "-test.run=^$")
		host.Env = append(os.Environ(), "HOST_PROTO="+tc.file, variable+tc.policy)
		if out, err := host.CombinedOutput(); (err == nil) != tc.starts || !tc.starts && !strings.Contains(string(out), words) {
			t.Errorf("%+v: %v\n%s", tc, err, out)
		}
		if !strings.Contains(readText(t, page), tc.onPage) {
			t.Errorf("the page lacks %s", tc.onPage)
		}
	}
}

// registered lists the contents of the global registries. Those of HTTP and gRPC cannot
// be listed, so it asks them for the names that libraries are known to register.
func registered() []string {
	names := append(sql.Drivers(), defaultMetrics()...)
	for file := range protoregistry.GlobalFiles.RangeFiles {
		names = append(names, file.Path())
	}
	flag.VisitAll(func(f *flag.Flag) { names = append(names, "-"+f.Name) })
	expvar.Do(func(v expvar.KeyValue) { names = append(names, v.Key) })
	for _, route := range []string{"/", "/metrics", "/debug/pprof/", "/debug/requests", "/debug/events"} {
		if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest("GET", route, nil)); pattern != "" {
			names = append(names, pattern)
		}
	}
	if encoding.GetCompressor("gzip") != nil {
		names = append(names, "gzip")
	}
	ofThisTest := regexp.MustCompile(`^(-test\.|go_|process_|cmdline$|memstats$)`)
	return slices.DeleteFunc(names, ofThisTest.MatchString)
}

func defaultMetrics() (names []string) {
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		prometheus.DefaultRegisterer.(prometheus.Collector).Describe(descs)
	}()
	for desc := range descs {
		names = append(names, strings.Split(desc.String(), `"`)[1])
	}
	return names
}

func TestPageListsWhatAnImportRegisters(t *testing.T) {
	left := registered()
	_, section, _ := strings.Cut(readText(t, reference), "## What an import registers")
	section, _, _ = strings.Cut(section, "\n#")
	for _, row := range regexp.MustCompile("(?m)\\| `([^|]*)` \\|\r?$").FindAllStringSubmatch(section, -1) {
		for pattern := range strings.SplitSeq(row[1], "`, `") {
			before := len(left)
			left = slices.DeleteFunc(left, func(name string) bool {
				matches, _ := path.Match(pattern, name) // a bad pattern matches nothing
				return matches
			})
			if len(left) == before {
				t.Errorf("the page lists %s, which is not registered", pattern)
			}
		}
	}
	if len(left) > 0 {
		t.Errorf("the page does not list %q", slices.Sorted(slices.Values(left)))
	}
}
