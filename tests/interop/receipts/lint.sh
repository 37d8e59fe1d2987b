#!/usr/bin/env bash
# Lints and type-checks the examples in deploy/receipts, together with the shops that use them. Needs
# `tests/setup.sh receipts-lint`.
set -euo pipefail
cd "$(dirname "$0")/programs"
installed=$PWD/../../../../target/receipts

# From here, ruff would take the folders `django` and `fastapi` for those packages.
(cd ../../../.. && "$installed/lint/bin/ruff" check --no-cache deploy/receipts tests/interop/receipts)
# Only mypy's plugin for Django infers the types of a model's fields.
(cd django && "$installed/lint/bin/mypy" --strict --disable-error-code var-annotated \
  --cache-dir "$installed/mypy" --package shop)
(cd fastapi && "$installed/lint/bin/mypy" --strict --cache-dir "$installed/mypy-fastapi" ./*.py)

# TypeScript looks for packages beside the source.
cp express/*.js "$installed/node/"
(cd "$installed/node" && node_modules/.bin/tsc --noEmit --strict --allowJs --checkJs --skipLibCheck \
  --module nodenext --types node shop.js receipts.js)

(cd go && go vet -tags libsqlite3 . && gofmt -d ./*.go | diff /dev/null -)
echo "receipts: the examples pass ruff, mypy, tsc, go vet and gofmt"
