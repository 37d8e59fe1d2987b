#!/usr/bin/env bash
# Copies the documents of the packages into an empty directory: documents.sh DIR. Pages keep their relative
# paths, so that their links work.
set -euo pipefail
shopt -s nullglob
documents=$(realpath "$1")
cd "$(dirname "$0")/../.."
cp --parents -r docs/*.md docs/tutorial/*.py docs/{guide,reference,operations} \
  policies/schema* policies/demo.toml policies/{examples,recipes} \
  plugins/wit/*.wit deploy/{helm/oncegate,kubernetes,monitoring,redis,systemd} deploy/receipts/receipts* \
  deploy/events/{kubernetes.yaml,oncegate-events.service,tables.sql} CHANGELOG.md "$documents"
cp LICENSE-* deploy/packages/README.md "$documents"
find "$documents/docs" -name '*.md' -exec sed -i 's|\.\./deploy/packages/README\.md|../README.md|g' {} +

# Pages also name files that only the repository has. Their names stay, without a link.
find "$documents" -name '*.md' | while read -r page; do
  for target in $(grep -oP '\]\(\K[^)#:]+(?=[)#])' "$page" | sort -u); do
    [ -e "$(dirname "$page")/$target" ] || sed -i "s|\[\([^]]*\)\]($target\(#[^)]*\)\?)|\1|g" "$page"
  done
done
