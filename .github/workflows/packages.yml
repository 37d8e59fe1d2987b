# Builds, tries and publishes the release of a tag: see docs/internals/releasing.md.
name: Packages

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

# Two runs for one tag must not publish at the same time.
concurrency: packages-${{ github.ref }}

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  # This job runs the build scripts of all dependencies, so it can write nothing. It takes nothing from the
  # cache, so that a release is built from its source alone.
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      # buildah needs to create namespaces and mounts.
      options: --init --privileged
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      # The checkout belongs to the runner, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag is the version in Cargo.toml
        run: grep -xF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: make packages
      - run: make cases-aarch64
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: oncegate-${{ github.ref_name }}
          path: target/packages
          if-no-files-found: error

  publish:
    needs: [ci, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100-bookworm
    permissions:
      contents: write
      packages: write
      # For the signature.
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: tests/setup.sh publish
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: oncegate-${{ github.ref_name }}
          path: target/packages
      - run: deploy/publish.sh target/packages "$REGISTRY" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" >target/published
        env:
          # GitHub's own registry, which takes the workflow's token.
          REGISTRY: ghcr.io/${{ github.repository_owner }}
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}
          GH_TOKEN: ${{ github.token }}
      - uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-checksums: target/published

  site:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: oncegate-${{ github.ref_name }}
      - run: tar --extract --file oncegate-*-site.tar.gz --one-top-level=site --strip-components=1
      - uses: actions/upload-pages-artifact@fc324d3547104276b827a68afc52ff2a11cc49c9 # v5.0.0
        with:
          path: site
      - id: pages
        uses: actions/deploy-pages@cd2ce8fcbc39b97be8ca5fce6e763baed58fa128 # v5.0.0
