package arbiter

import "strings"

// forPoolers returns the source with the option that makes its driver send each statement in one
// round trip, without a name. A pooler in transaction mode may give the next round trip another session.
// It changes nothing for other drivers, or if the source has that option already.
func (d dataSource) forPoolers(driverType string) dataSource {
	option := map[string]string{
		"github.com/jackc/pgx/v5/stdlib.Driver": "default_query_exec_mode=exec",
		"github.com/lib/pq.Driver":              "binary_parameters=yes",
	}[driverType]
	source := string(d)
	name, _, _ := strings.Cut(option, "=")
	switch {
	case option == "" || strings.Contains(source, name):
		return d
	case firstKeyword.MatchString(source):
		return dataSource(option+" ") + d // the last keyword may have an empty value
	case !strings.HasPrefix(source, "postgres://") && !strings.HasPrefix(source, "postgresql://"):
		return d // such as the name of a registered configuration
	}
	_, address, _ := strings.Cut(source, "://")
	if user, host, found := strings.Cut(address, "@"); found && !strings.Contains(user, "/") {
		address = host // a password may have a question mark
	}
	switch {
	case !strings.Contains(address, "?"):
		source += "?"
	case !strings.HasSuffix(source, "?") && !strings.HasSuffix(source, "&"):
		source += "&"
	}
	return dataSource(source + option)
}
