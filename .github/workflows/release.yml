name: Release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: node:20-bookworm
      # The tests make namespaces and mounts, and keep their nodes' data in memory.
      options: --init --privileged --shm-size 8g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks read earlier releases
          persist-credentials: false
      - name: Check that the tag is the version of the source
        run: grep -Fx "const Version = \"${GITHUB_REF_NAME#v}\"" cmd/node/version.go
      - name: Check that the Go library's otel module requires this release
        run: grep -Fx $'\t'"github.com/holdfast-mq/holdfast/clients/go $GITHUB_REF_NAME" clients/go/otel/go.mod
      - if: vars.REGISTRY_HOST == ''
        run: echo "Set the repository variable REGISTRY_HOST; see CONTRIBUTING.md" && exit 1
      - uses: ./.github/actions/setup
      - run: make ci
      - run: make release-check
      - run: make dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: bin/dist
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          include-hidden-files: true
          path: |
            .cache/results
            bin/_artifacts

  publish:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: bin/dist
      - uses: docker/setup-buildx-action@v3
      # Helm reads Docker's credentials too.
      - uses: docker/login-action@v3
        with:
          registry: ${{ vars.REGISTRY_HOST }}
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: make push-image push-chart REGISTRY="$REGISTRY_HOST/${GITHUB_REPOSITORY_OWNER,,}"
        env:
          REGISTRY_HOST: ${{ vars.REGISTRY_HOST }}
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." bin/dist/* bin/chart/*.tgz
        env:
          GH_TOKEN: ${{ github.token }}
