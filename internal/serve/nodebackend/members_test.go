package nodebackend

import (
	"encoding/json"
	"testing"
	"time"
)

func TestConditionsKeepTheirKeys(t *testing.T) {
	const sent = `{"conditions":{"two_clusters":"a","pending_change":"b","arbiter_failure":"c","mandate_left_ns":1000000000,"paired":true,"transition":"d","planned_change":"e","takeover_in_ns":1,"problem_kind":"f"}}`
	var r report
	if err := json.Unmarshal([]byte(sent), &r); err != nil || r.Conditions == nil || *r.Conditions != (conditions{"a", "b", "c", time.Second, true, "d", "e", 1, "f"}) {
		t.Errorf("%+v, %v", r.Conditions, err)
	}
}
