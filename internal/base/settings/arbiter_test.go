package settings

import (
	"strings"
	"testing"
)

func TestParseArbiterRefusesOtherFormsWithoutRepeatingThem(t *testing.T) {
	for _, text := range []string{"billing", "kubernetes", "kubernetes:", "k8s:billing", "postgres://app:hunter2@db/shop"} {
		if store, err := ParseArbiter(text); store != nil || err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ParseArbiter(%q) = %v, %v", text, store, err)
		}
	}
}
