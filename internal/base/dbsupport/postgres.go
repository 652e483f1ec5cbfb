package dbsupport

import "strings"

// A hardened server may deny a role any catalog. A statement that names one fails as a whole then, and
// ends its caller's transaction. So the first statement asks which catalogs the second may read.
const (
	extensions, origins, slots = "pg_extension", "pg_replication_origin", "pg_replication_slots"

	versionQuery = `SELECT version() || CASE WHEN version() LIKE 'PostgreSQL%' THEN
	CASE WHEN has_table_privilege('pg_catalog.` + extensions + `', 'SELECT') THEN ' ` + extensions + `' ELSE '' END ||
	CASE WHEN has_table_privilege('pg_catalog.` + origins + `', 'SELECT') THEN ' ` + origins + `' ELSE '' END ||
	CASE WHEN has_table_privilege('pg_catalog.` + slots + `', 'SELECT') THEN ' ` + slots + `' ELSE '' END ELSE '' END`
)

// CheckPostgres returns an error that names the product, if that is not supported. ask runs a query whose
// result is one text.
func CheckPostgres(ask func(query string) (string, error)) error {
	version, err := ask(versionQuery)
	switch {
	case err != nil:
		return err
	case strings.Contains(version, "-YB-"):
		return refuse("YugabyteDB")
	case strings.Contains(version, "CockroachDB"):
		return refuse("CockroachDB")
	}
	extension, err := ask(severalWritersQuery(func(catalog string) bool { return strings.Contains(version, " "+catalog) }))
	if err != nil || extension == "" {
		return err
	}
	return refuse("PostgreSQL with several writers (" + extension + ")")
}

// severalWritersQuery returns the name of an extension that lets other servers write the database, or "".
//
// A server has a replication origin for each peer whose changes it applies, and a slot for each peer to which it
// sends its own. pgactive without a peer has one writer, and so has Spock while it copies in one direction.
func severalWritersQuery(mayRead func(catalog string) bool) string {
	exists := func(catalog, condition, ifDenied string) string {
		if !mayRead(catalog) {
			return ifDenied
		}
		return "EXISTS (SELECT FROM pg_catalog." + catalog + " WHERE " + condition + ")"
	}
	applies := func(prefix string) string { return exists(origins, "roname ~ '^"+prefix+"_'", "false") }
	installed := func(name, ifDenied string) string { return exists(extensions, "extname = '"+name+"'", ifDenied) }
	hasSchema := func(name string) string { return "to_regnamespace('" + name + "') IS NOT NULL" } // each extension creates one
	sendsBySpock := exists(slots, "slot_name ~ '^spk_' AND database = current_database()", "true")
	return "SELECT CASE WHEN " + installed("bdr", hasSchema("bdr")+" AND "+applies("bdr")) + " THEN 'BDR'" +
		" WHEN " + installed("pgactive", hasSchema("pgactive")) + " AND " + applies("pgactive") + " THEN 'pgactive'" +
		" WHEN " + installed("spock", hasSchema("spock")) + " AND " + applies("spk") + " AND " + sendsBySpock + " THEN 'Spock' ELSE '' END"
}
