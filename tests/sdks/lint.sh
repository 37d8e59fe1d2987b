#!/usr/bin/env bash
# Lints and type-checks the SDKs of the templates, for `make lint`. Needs `tests/setup.sh lint`.
#
# An SDK needs the bindings and packages of a project. So this script puts each template together as
# `oncegate plugin new` does, without building the gateway. Clippy checks the SDK for Rust, which is in the workspace.
set -euo pipefail
cd "$(dirname "$0")/../.."
plugins=$PWD/plugins
tools=$PWD/target/tools
installed=$PWD/target/sdks
PATH=$tools/bin:$installed/eslint/node_modules/.bin:$installed/node_modules/.bin:$installed/python/bin:$PATH

# Node finds the template's packages in the directory above the projects.
projects=$installed/projects
rm -rf "$projects"
mkdir -p "$projects"
cp -R "$plugins"/templates/{typescript,javascript,python,go,go-answers} "$projects"
cp -R "$plugins/templates/javascript/oncegate" "$projects/typescript/src"
cp -R "$plugins/bindings/go" "$projects/go/gateway"
cp -R "$plugins/bindings/go-answers" "$projects/go-answers/gateway"
cp tests/sdks/eslint.config.js "$installed/eslint"

# TypeScript also checks the SDK's JavaScript, with the types in its comments.
cd "$projects/typescript"
tsc --noEmit

cd "$projects/javascript"
eslint --config "$installed/eslint/eslint.config.js" --max-warnings 0 .

# The Makefile runs ruff on this template.
cd "$projects/python"
componentize-py --quiet -d "$plugins/wit/plugin.wit" -w plugin bindings out
MYPYPATH=out mypy --strict --follow-imports=silent --platform wasi --no-error-summary --cache-dir "$installed/mypy" \
  ./*.py oncegate

# The generated bindings in `gateway` are not checked.
check_go() { # project, directories…
  cd "$projects/$1"
  gofmt -d ./*.go "${@:2}" | diff /dev/null -
  for directory in "${@:2}"; do GOOS=wasip1 GOARCH=wasm go vet "./$directory/..."; done
}
check_go go oncegate export_wit_world
check_go go-answers payment export_wit_world

rustfmt --check --edition 2024 "$plugins/templates/rust/src/lib.rs"
echo "sdks: the templates pass tsc, eslint, mypy, go vet, gofmt and rustfmt"
