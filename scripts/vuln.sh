#!/usr/bin/env bash
# Fails if a dependency's package has a known vulnerability. With STRICT=yes, it also fails
# for one in Go's own library, and if it cannot fetch the database.
set -euo pipefail
cd "$(dirname "$0")/.."
: "${GO:=go}"

warn() {
	echo "!!! $1 !!!" >&2
	[[ -z ${STRICT:-} ]] || exit 1
}

# The database is a module, so this needs only the module proxy.
: "${VULNDB:=golang.org/x/vulndb@latest}"
db=$("$GO" -C / mod download -json "$VULNDB" | sed -n 's/^.*"Dir": "\(.*\)",$/\1/p') || true
if [[ ! -d $db/data/osv ]]; then
	warn "VULNERABILITIES WERE NOT CHECKED: cannot fetch $VULNDB"
	exit 0
fi
echo "database: ${db##*/}"
govulncheck=$("$GO" tool -modfile=tools/go.mod -n govulncheck)
scan=("$govulncheck" -db "file://$db/data/osv" -scan package ./...)

# A scan that claims a future Go finds only what go.mod can fix.
GOVERSION=go1.999.0 "${scan[@]}"
if ! found=$("${scan[@]}"); then
	grep -E '^Vulnerability|Fixed in' <<<"$found" | paste - - || true
	warn "$("$GO" env GOVERSION) HAS KNOWN VULNERABILITIES: build releases with a newer Go"
fi
