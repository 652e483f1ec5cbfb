package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"mime"
	"net/http"
	"slices"
	"strings"
	"time"

	"unicode/utf8"

	"github.com/raftlock/raftlock/internal/base/parse"
)

// maxBody has room for the largest valid request, even if JSON escapes all of its text.
const maxBody = 64 << 10

func (q *request) body() ([]byte, *problem) {
	if kind, _, _ := mime.ParseMediaType(q.r.Header.Get("Content-Type")); kind != "application/json" {
		return nil, invalid("set the header Content-Type: application/json").with(http.StatusUnsupportedMediaType)
	}
	if q.r.ContentLength > maxBody {
		return nil, q.tooLarge()
	}
	conn := http.NewResponseController(q.w)
	_ = conn.SetReadDeadline(time.Now().Add(transferLimit)) // not every ResponseWriter has deadlines
	body, err := io.ReadAll(io.LimitReader(q.r.Body, maxBody+1))
	switch {
	case err != nil:
		return nil, invalid("the body is incomplete, or took over %v", transferLimit)
	case len(body) > maxBody:
		return nil, q.tooLarge()
	}
	_ = conn.SetReadDeadline(time.Time{}) // as above
	return body, nil
}

func (q *request) tooLarge() *problem {
	q.w.Header().Set("Connection", "close") // otherwise net/http waits for the rest before it answers
	return invalid("the body has more than %d bytes", maxBody).with(http.StatusRequestEntityTooLarge)
}

// decode reads one JSON object into the pointers of fields. json.Unmarshal would accept a repeated
// field, a name in capitals and broken UTF-8. A proxy could then see another lock than the member.
func decode(body []byte, fields map[string]any) *problem {
	if body = bytes.TrimPrefix(body, []byte("\uFEFF")); len(body) == 0 {
		return invalid("the body is missing: send a JSON object")
	}
	if !utf8.Valid(body) {
		return invalid("the body is not UTF-8")
	}
	if !json.Valid(body) {
		return invalid("the body is not JSON: %v", json.Unmarshal(body, new(any)))
	}
	d := json.NewDecoder(bytes.NewReader(body))
	if first, _ := d.Token(); first != json.Delim('{') {
		return invalid("the body must be a JSON object")
	}
	for d.More() {
		key, _ := d.Token() // the JSON is valid
		name, _ := key.(string)
		target, known := fields[name]
		switch {
		case !known:
			return invalid("unknown field %.64q: the fields are %s", name, strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
		case target == nil:
			return invalid("the field %q is repeated", name)
		case d.Decode(target) != nil:
			return invalid("the field %q must be %s", name, kindOf(target))
		}
		fields[name] = nil
	}
	return nil
}

func kindOf(target any) string {
	switch target.(type) {
	case *duration:
		return `a duration such as "30s" or "500ms", and not negative`
	case *int32:
		return "an integer of 32 bits"
	case *bool:
		return "true or false"
	case *map[string]string:
		return "an object of strings"
	}
	return "a string"
}

type duration time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := parse.Duration(string(text))
	if parsed < 0 {
		return errors.New("negative duration")
	}
	*d = duration(parsed)
	return err
}
