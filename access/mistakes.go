package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// Warnings describes policy entries that are valid but unlikely to match, such as a pattern with a
// trailing space. They are applied as written, because correcting them automatically could grant
// unintended permissions.
func (p *Policy) Warnings() []string { return warnings(p.current.Load().rights) }

func logWarnings(ctx context.Context, logger *slog.Logger, file string, all map[string]Rights) {
	for _, warning := range warnings(all) {
		logger.WarnContext(ctx, "policy entry will probably never match; correct it", "file", file, "why", warning)
	}
}

func warnings(all map[string]Rights) (list []string) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if why := identityMistake(name); why != "" {
			list = append(list, fmt.Sprintf("identity %q %s", name, why))
		}
		rights := all[name]
		for _, pattern := range slices.Concat(rights.Look, rights.Lock, rights.Force) {
			if pattern == "" || pattern != strings.TrimSpace(pattern) {
				list = append(list, fmt.Sprintf("identity %q: the pattern %q is empty, or begins or ends with a space", name, pattern))
			}
		}
	}
	return list
}

func identityMistake(name string) string {
	switch {
	case name != strings.TrimSpace(name):
		return "begins or ends with a space"
	case strings.Contains(strings.TrimPrefix(name, "*."), "*"): // a wildcard certificate's name begins with "*."
		return "is not a pattern: give each identity its own entry"
	case strings.Contains(strings.ToUpper(strings.ReplaceAll(name, " ", "")), "CN="):
		return "looks like a subject: write only the common name, without CN="
	}
	return ""
}

// withRightForm replaces an error about a Go type by an example of what to write.
func withRightForm(err error) error {
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case !ok:
		return err
	case wrong.Field == "":
		return errors.New(`it must be an object, such as {"lock": ["invoices/*"]}`)
	}
	form := `a list of patterns, such as ["invoices/*"]`
	switch wrong.Type.Kind() {
	case reflect.Int64:
		form = "a whole number without quotes or a unit, such as 67108864 for 64 MiB"
	case reflect.Bool:
		form = "true or false, without quotes"
	case reflect.Struct:
		form = `an object, such as {"locks": 500}`
	}
	return fmt.Errorf("%q must be %s", keyOf(wrong), form)
}

var listIndex = regexp.MustCompile(`\.\d+$`)

// keyOf leaves out the position in a list, so that the error describes the whole list.
func keyOf(wrong *json.UnmarshalTypeError) string {
	return listIndex.ReplaceAllString(wrong.Field, "")
}
