#!/usr/bin/env bash
# Lints and type-checks the Python and JavaScript of examples/http and the status page, and lints the OpenAPI file.
# It installs its tools into bin/: with npm, and with micromamba or else pip.
set -euo pipefail
cd "$(dirname "$0")/.."

tools=$PWD/bin/.linters
python=(ruff==0.16.9 mypy==2.3.0)
node=(@biomejs/biome@2.6.13 typescript@7.1.2 @types/node@26.6.13 @redocly/cli@2.101.1)

if [[ $(cat "$tools/versions" 2>/dev/null) != "${python[*]} ${node[*]}" ]]; then
	rm -rf "$tools"
	if command -v micromamba >/dev/null; then
		micromamba create -q -y -p "$tools" -c conda-forge "${python[@]}"
	else
		python3 -m venv "$tools"
		"$tools/bin/pip" install -q "${python[@]}"
	fi
	npm install --silent --no-audit --ignore-scripts --prefix "$tools" "${node[@]}"
	echo "${python[*]} ${node[*]}" >"$tools/versions"
fi

PATH=$tools/bin:$tools/node_modules/.bin:$PATH
REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true redocly lint --extends recommended-strict docs/reference/openapi.json
page=(internal/serve/statuspage/{*.js,view.d.ts})
# The scripts of the page share one scope, which only tsc sees.
biome check --error-on-warnings --skip=correctness/noUnusedVariables --skip=style/useConst --indent-style=space --line-width=120 "${page[@]}"
tsc --noEmit --checkJs --strict --target es2022 "${page[@]}"
cd examples/http
ruff check --no-cache .
ruff format --no-cache --diff .
mypy --strict --cache-dir "$tools/mypy" .
biome check --error-on-warnings --indent-style=space --line-width=120 ./*.mjs
tsc --noEmit --checkJs --strict --skipLibCheck --module nodenext --typeRoots "$tools/node_modules/@types" --types node ./*.mjs
shellcheck ./*.sh
