package parse

import (
	"slices"
	"testing"
)

func TestList(t *testing.T) {
	for _, text := range []string{
		"a:1,n=b:2", " a:1 ,, n =\n b:2,", "\uFEFFa:1\r\nn=b:2\r\n", `"a:1,n=b:2"`, `'a:1','n=b:2'`, `"a:1" "n=b:2"`,
	} {
		if got := List(text); !slices.Equal(got, []string{"a:1", "n=b:2"}) {
			t.Errorf("List(%q) = %q", text, got)
		}
	}
}

func TestIsLoopback(t *testing.T) {
	for host, want := range map[string]bool{
		"LOCALHOST": true, "127.0.0.2": true, "::1": true, "": false, "localhost.test": false, "localhoſt": false,
	} {
		if IsLoopback(host) != want {
			t.Errorf("IsLoopback(%q) is not %v", host, want)
		}
	}
}
