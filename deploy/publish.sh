#!/usr/bin/env bash
# Publishes the files of `make packages`: the images and the chart in a registry, and all files as a release.
#
#   deploy/publish.sh FOLDER REGISTRY REPOSITORY
#
#   REGISTRY     HOST/PATH. It gets PATH/oncegate, PATH/oncegate-events and PATH/charts/oncegate. The login is
#                REGISTRY_USER and REGISTRY_PASSWORD from the environment.
#   REPOSITORY   the URL of the repository on GitHub. It must have the tag vVERSION. `gh` takes its login from the
#                environment too: see `gh help environment`.
#
# Running it again completes what is missing. If the version is published with other content, it changes nothing.
# Standard output is the digest of everything that is published, in the format of `sha256sum`, for signing.
set -euo pipefail
shopt -s inherit_errexit

say() { echo "publish: $*" >&2; }
fail() { say "$@" && exit 1; }

if [[ $# -ne 3 || $2 != ?*/?* || $3 != https://?*/?*/?* ]]; then
  echo "usage: publish.sh FOLDER REGISTRY_HOST/PATH https://HOST/OWNER/REPOSITORY" >&2 && exit 2
fi
[[ -n ${REGISTRY_USER:-} && -n ${REGISTRY_PASSWORD:-} ]] || fail "set REGISTRY_USER and REGISTRY_PASSWORD"
PATH=$(realpath "$(dirname "$0")/..")/target/deploy-check/bin:$PATH
# The name of an image has no capitals, but that of an owner on GitHub may.
registry=${2,,} repository=$3
names=(oncegate oncegate-events)

[ -f "$1/SHA256SUMS" ] || fail "$1 has no SHA256SUMS: run 'make packages' first"
cd "$1"
sha256sum --quiet --strict --check SHA256SUMS >&2 || fail "the files in $1 have changed since 'make packages'"
mapfile -t files < <(cut -d' ' -f3- SHA256SUMS)
version=$(sed -n 's/.*  oncegate-\(.*\)\.tgz$/\1/p' SHA256SUMS)
tag=v$version

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
# Both programs read the same format. The login is gone when this script ends.
export REGISTRY_AUTH_FILE=$scratch/login.json HELM_REGISTRY_CONFIG=$scratch/login.json
skopeo login --username "$REGISTRY_USER" --password-stdin "${registry%%/*}" <<<"$REGISTRY_PASSWORD" >/dev/null

# Prints nothing if the registry says that it does not have the image. Any other error is no proof of that.
digest_of() { # image, in the notation of skopeo
  if skopeo inspect --raw "$1" >"$scratch/manifest" 2>"$scratch/error"; then
    sha256sum <"$scratch/manifest" | cut -d' ' -f1
  elif ! grep -qE 'manifest unknown|name unknown' "$scratch/error"; then
    fail "cannot read $1: $(cat "$scratch/error")"
  fi
}

# From a URL, `gh` would drop the port.
release() { gh release "$1" "$tag" --repo "${repository#https://}" "${@:2}"; }
refuse() { fail "$1 is published with other content. Nothing was changed. Release a new version instead."; }

# The chart in the registry differs from the file in one thing: its default images are those in the registry.
tar --extract --file "oncegate-$version.tgz" --directory "$scratch"
for name in "${names[@]}"; do
  grep -qE "^ +repository: $name$" "$scratch/oncegate/values.yaml" || fail "the chart does not name the image $name"
  sed -i -E "s#^( +repository: )$name\$#\1$registry/$name#" "$scratch/oncegate/values.yaml"
done
helm package "$scratch/oncegate" --destination "$scratch" >/dev/null
chart=$registry/charts/oncegate

# Compare everything before the first change.
missing=()
for name in "${names[@]}"; do
  mkdir "$scratch/image-$name"
  tar --extract --no-same-owner --file "$name-$version-oci.tar" --directory "$scratch/image-$name"
  ours=$(digest_of "oci:$scratch/image-$name")
  published=$(digest_of "docker://$registry/$name:$version")
  [ -n "$published" ] || missing+=("$name")
  [ "${published:-$ours}" = "$ours" ] || refuse "$registry/$name:$version"
done

published_chart=$(digest_of "docker://$chart:$version")
if [ -n "$published_chart" ]; then
  # The digest of a chart depends on when it was packed and pushed. So its files are compared.
  helm pull "oci://$chart" --version "$version" --untar --untardir "$scratch/pulled" >&2
  diff --recursive --brief "$scratch/oncegate" "$scratch/pulled/oncegate" >&2 || refuse "$chart:$version"
fi

if ! is_draft=$(release view --json isDraft --jq .isDraft 2>"$scratch/error"); then
  grep -q 'release not found' "$scratch/error" || fail "cannot read the release $tag: $(cat "$scratch/error")"
  release create --draft --verify-tag --title "Oncegate $version" --notes-file - >&2 <<NOTES
\`\`\`sh
docker pull $registry/oncegate:$version
docker pull $registry/oncegate-events:$version
helm pull oci://$chart --version $version
\`\`\`

- [What has changed]($repository/blob/$tag/CHANGELOG.md)
- [Which file to take, and how to verify it]($repository/blob/$tag/docs/operations/downloads.md)
NOTES
  is_draft=true
fi
if [ "$is_draft" = false ]; then
  release download --dir "$scratch/released" >&2
  for file in SHA256SUMS "${files[@]}"; do
    cmp --silent "$file" "$scratch/released/$file" || refuse "the release $tag ($file)"
  done
fi

# Users do not see a draft. It is published last, so that a release is complete when they see it.
[ "$is_draft" = false ] || release upload --clobber SHA256SUMS "${files[@]}" >&2
for name in "${missing[@]}"; do
  skopeo copy --quiet --all --preserve-digests "oci:$scratch/image-$name" "docker://$registry/$name:$version"
done
[ -n "$published_chart" ] || helm push "$scratch/oncegate-$version.tgz" "oci://${chart%/*}" >&2
[ "$is_draft" = false ] || release edit --draft=false >&2

sha256sum SHA256SUMS "${files[@]}"
for address in "${names[@]/#/$registry/}" "$chart"; do
  digest=$(digest_of "docker://$address:$version")
  [ -n "$digest" ] || fail "the registry does not have $address:$version, although it took it"
  echo "$digest  $address"
done
say "$tag is published"
