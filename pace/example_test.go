package pace_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/raftlock/raftlock/pace"
)

func ExampleHandler() {
	api := http.NewServeMux()
	api.HandleFunc("/report", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "the report") })

	mux := http.NewServeMux()
	mux.Handle("/", pace.Handler(api))
	mux.HandleFunc("/livez", func(http.ResponseWriter, *http.Request) {}) // probes skip the backlog

	response := httptest.NewRecorder()
	mux.ServeHTTP(response, httptest.NewRequest("GET", "/report", nil))
	fmt.Println(response.Body)
	// Output: the report
}

func ExampleWait() {
	ctx := context.Background()
	for _, image := range []string{"a.png", "b.png"} {
		if err := pace.Wait(ctx); err != nil {
			return // ctx has ended
		}
		fmt.Println("resizing", image)
	}
	// Output:
	// resizing a.png
	// resizing b.png
}
