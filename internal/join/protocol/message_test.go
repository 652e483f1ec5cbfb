package protocol

import (
	"encoding/json"
	"testing"
)

func TestAllowanceIsAnOptionalKeyInNanoseconds(t *testing.T) {
	var v View
	if err := json.Unmarshal([]byte(`{"allowance_ns":3000000000}`), &v); err != nil || v.Allowance.Seconds() != 3 {
		t.Errorf("got %v, %v", v.Allowance, err)
	}
}
