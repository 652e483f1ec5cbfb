package flags

import (
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Metadata is the value of --metadata. The map flag of pflag drops quotes and lines of a value.
type Metadata map[string]string

// Set adds one key=value as it is. Only a line of CSV with a pair in each field is a list: a=1,b=2.
func (p *Metadata) Set(arg string) error {
	noPair := func(s string) bool { return !strings.Contains(s, "=") }
	if noPair(arg) {
		return errors.New("expected key=value")
	}
	list, err := csv.NewReader(strings.NewReader(arg)).Read()
	if err != nil || strings.ContainsAny(arg, "\r\n") || slices.ContainsFunc(list, noPair) {
		list = []string{arg}
	}
	if *p == nil {
		*p = Metadata{}
	}
	for _, pair := range list {
		key, value, _ := strings.Cut(pair, "=")
		(*p)[key] = value
	}
	return nil
}

func (p *Metadata) String() string {
	if len(*p) == 0 {
		return "" // so the help shows no default
	}
	return fmt.Sprint(map[string]string(*p))
}

func (*Metadata) Type() string { return "key=value" }
