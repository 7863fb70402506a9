# A tag such as v0.1.0 becomes a release. Started by hand, the workflow builds and tests the same, and publishes nothing.
#
# The images are pushed if the repository has the variable IMAGE, such as HOST/OWNER/ottla. The login is that of the
# workflow, unless the secrets IMAGE_USER and IMAGE_PASSWORD are set.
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
  OTTLA_GIT_REV: ${{ github.sha }}

jobs:
  files:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: apt-get update && apt-get install --yes --no-install-recommends default-jdk-headless maven npm
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup target add x86_64-unknown-linux-musl aarch64-unknown-linux-musl
      - run: cargo install --locked --debug cargo-deb@3.8.0
      - run: deploy/release
      - uses: actions/upload-artifact@v4
        with:
          name: files
          path: target/dist
          if-no-files-found: error

  arm64:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.95-bookworm
      # For the namespace in which qemu runs the tests.
      options: --privileged
    steps:
      - uses: actions/checkout@v4
      - run: apt-get update && apt-get install --yes --no-install-recommends default-jdk-headless maven npm
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup target add aarch64-unknown-linux-musl
      - run: .ci/arm64

  image:
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      NAME: ottla:${{ matrix.arch }}
      DROP_IN: ottla-drop-in:${{ matrix.arch }}
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v4
      - run: docker build --build-arg OTTLA_GIT_REV --file deploy/docker/Dockerfile --tag "$NAME" .
      - name: Write a record and read it
        run: |
          docker run --detach --name ottla "$NAME"
          timeout 60 sh -c 'until docker exec ottla /ottla healthcheck; do sleep 1; done'
          echo hello | docker exec --interactive ottla /ottla produce greetings
          test "$(timeout 60 docker exec ottla /ottla consume greetings)" = hello
      - run: docker build --build-arg OTTLA_GIT_REV --file deploy/docker/Dockerfile --target drop-in --tag "$DROP_IN" .
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: "20"
      - uses: actions/setup-dotnet@v4
        with:
          dotnet-version: "8.0"
      - name: Start the drop-in image with the modules of Testcontainers
        run: |
          sudo apt-get update && sudo apt-get install --yes --no-install-recommends kcat maven
          docker cp ottla:/ottla "$RUNNER_TEMP/ottla"
          compat-tests/run --strict --binary "$RUNNER_TEMP/ottla" testcontainers testcontainers-dotnet
      - run: docker save --output "image-$ARCH.tar" "$NAME" "$DROP_IN"
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.arch }}
          path: image-${{ matrix.arch }}.tar
          if-no-files-found: error

  # A release has no files for macOS, so it does not wait for this job.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.95 --profile minimal --no-self-update
      # Without CI, tests that need Linux say that they are skipped, and do not fail.
      - run: ulimit -n 10240 && CI=false cargo +1.95 test --workspace --locked --no-fail-fast

  publish:
    if: github.event_name == 'push'
    needs: [files, arm64, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: built
      - name: Push the images
        if: vars.IMAGE != ''
        env:
          IMAGE: ${{ vars.IMAGE }}
          IMAGE_USER: ${{ secrets.IMAGE_USER || github.actor }}
          IMAGE_PASSWORD: ${{ secrets.IMAGE_PASSWORD || github.token }}
        run: |
          docker login "${IMAGE%%/*}" --username "$IMAGE_USER" --password-stdin <<<"$IMAGE_PASSWORD"
          for kind in "" -drop-in; do
            name=$IMAGE$kind:${GITHUB_REF_NAME#v}
            for arch in amd64 arm64; do
              docker load --input "built/image-$arch/image-$arch.tar"
              docker tag "ottla$kind:$arch" "$name-$arch"
              docker push "$name-$arch"
            done
            docker buildx imagetools create --tag "$name" "$name-amd64" "$name-arm64"
          done
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          mv built/image-*/*.tar built/files
          (cd built/files && sha256sum image-*.tar >>SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file CHANGELOG.md built/files/*
