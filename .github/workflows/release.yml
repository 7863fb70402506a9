# A tag vVERSION becomes a release. Started by hand, the workflow builds and tests the same, and publishes nothing.
# The release waits only for the job `files`. The other jobs add to it, and each can fail or be run again alone.
name: release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  CARGO_INCREMENTAL: "0"
  GH_REPO: ${{ github.repository }}
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
  # The name of an image must be in lower case, so the steps convert this.
  IMAGE: ${{ vars.IMAGE || format('ghcr.io/{0}', github.repository) }}

jobs:
  files:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: rust:1.100-bookworm
    env:
      # The runner of a private repository has too little memory for link-time optimisation.
      OTTLA_PROFILE: ${{ github.event.repository.private && 'release' || 'shipped' }}
    steps:
      - uses: actions/checkout@v5
      - run: >-
          apt-get update && apt-get install --yes --no-install-recommends
          maven python3-venv unzip
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - run: .ci/install-maven /opt >>"$GITHUB_PATH"
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup target add x86_64-unknown-linux-musl aarch64-unknown-linux-musl
      - run: cargo install --locked --debug cargo-deb@3.8.0
      - run: IMAGE=${IMAGE,,} deploy/release
      - run: deploy/try-release
      - uses: actions/upload-artifact@v6
        with:
          name: files
          path: target/dist
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: files
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          name: files
          path: target/dist
      - name: Publish the files, with the first section of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          intro='See [which file to take](deploy/README.md#a-release).'
          awk -v "intro=$intro" 'BEGIN { print intro } /^## / { section++; next } section == 1' CHANGELOG.md |
            sed -E "s|\]\(([^:)]*)\)|]($REPOSITORY_URL/blob/$GITHUB_REF_NAME/\1)|g" >"$RUNNER_TEMP/notes.md"
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Ottla ${GITHUB_REF_NAME#v}" \
            --notes-file "$RUNNER_TEMP/notes.md" target/dist/*

  images:
    needs: files
    strategy:
      fail-fast: false
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          name: files
          path: target/dist
      - run: >-
          deploy/docker/build target/dist/ottla-*-"$(uname -m)"-linux.tar.gz
          --label "org.opencontainers.image.source=$REPOSITORY_URL"
      - run: docker save --output "image-$ARCH.tar" ottla ottla-drop-in
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.arch }}
          path: image-${{ matrix.arch }}.tar
          if-no-files-found: error

  # It publishes the images of those architectures that have passed.
  publish-images:
    if: ${{ !cancelled() && needs.publish.result == 'success' }}
    needs: [publish, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: image-*
          merge-multiple: true
      - name: Push the images
        env:
          IMAGE_USER: ${{ secrets.IMAGE_USER || github.actor }}
          IMAGE_PASSWORD: ${{ secrets.IMAGE_PASSWORD || github.token }}
        run: |
          docker login "${IMAGE%%/*}" --username "$IMAGE_USER" --password-stdin <<<"$IMAGE_PASSWORD"
          version=${GITHUB_REF_NAME#v}
          for kind in "" -drop-in; do
            name=${IMAGE,,}$kind pushed=()
            for file in image-*.tar; do
              pushed+=("$name:$version-$(basename "${file#image-}" .tar)")
              docker load --input "$file"
              docker tag "ottla$kind:$version" "${pushed[-1]}"
              docker push "${pushed[-1]}"
            done
            docker buildx imagetools create --tag "$name:$version" --tag "$name:latest" "${pushed[@]}"
          done
      - name: Attach them for `docker load`
        if: ${{ !cancelled() }}
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum image-*.tar >SHA256SUMS-images
          gh release upload --clobber "$GITHUB_REF_NAME" image-*.tar SHA256SUMS-images

  # This builds both images from the source, as users can.
  testcontainers:
    needs: files
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          name: files
          path: target/dist
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-dotnet@v5
        with:
          dotnet-version: "8.0"
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends kcat maven
      - run: docker build --file deploy/docker/Dockerfile .
      - run: tar --extract --file target/dist/ottla-*-x86_64-linux.tar.gz --directory "$RUNNER_TEMP" --strip-components=1
      - run: compat-tests/run --strict --binary "$RUNNER_TEMP/ottla" testcontainers testcontainers-dotnet

  macos:
    runs-on: macos-15
    timeout-minutes: 120
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install 1.100 --profile minimal --no-self-update
      # Without CI, tests that need Linux say that they are skipped, and do not fail.
      - run: ulimit -n 10240 && CI=false cargo test --workspace --locked --no-fail-fast
      - name: Make the archive
        run: |
          cargo build --release --locked
          name=ottla-$(target/release/ottla --version | cut -d' ' -f2)-aarch64-macos
          mkdir "$name"
          cp target/release/ottla LICENSE README.md CHANGELOG.md "$name"
          deploy/notices >"$name/THIRD-PARTY-NOTICES"
          tar -czf "$name.tar.gz" "$name"
      - uses: actions/upload-artifact@v6
        with:
          name: macos
          path: ottla-*-macos.tar.gz
          if-no-files-found: error

  publish-macos:
    needs: [publish, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: macos
      - env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum ottla-*.tar.gz >SHA256SUMS-macos
          gh release upload --clobber "$GITHUB_REF_NAME" ottla-*.tar.gz SHA256SUMS-macos

  # Each of these does nothing until the owner has turned it on.
  upload:
    needs: publish
    strategy:
      fail-fast: false
      matrix:
        registry: [crates, python, node, java]
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    permissions:
      contents: read
      # For npm's trusted publishing.
      id-token: write
    steps:
      - uses: actions/checkout@v5
      - if: matrix.registry == 'node'
        uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/download-artifact@v7
        with:
          name: files
          path: target/dist
      - run: deploy/upload ${{ matrix.registry }}
        env:
          CARGO_REGISTRY_TOKEN: ${{ matrix.registry == 'crates' && secrets.CARGO_REGISTRY_TOKEN || '' }}
          PYPI_TOKEN: ${{ matrix.registry == 'python' && secrets.PYPI_TOKEN || '' }}
          PUBLISH_TO_NPM: ${{ vars.PUBLISH_TO_NPM }}
          MAVEN_URL: ${{ secrets.MAVEN_URL }}
          MAVEN_USER: ${{ secrets.MAVEN_USER }}
          MAVEN_PASSWORD: ${{ matrix.registry == 'java' && secrets.MAVEN_PASSWORD || '' }}
