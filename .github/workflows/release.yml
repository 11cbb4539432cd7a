name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  release:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Make the release
        env:
          DEBFULLNAME: ${{ vars.PACKAGER_NAME }}
          DEBEMAIL: ${{ vars.PACKAGER_EMAIL }}
        run: .github/in-debian.sh sh -c 'apt-get install -y -qq podman && scripts/release.sh --output dist/release'
      - name: Draft it, for a maintainer to publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" dist/release/* --draft --verify-tag --notes-file CHANGELOG.md
