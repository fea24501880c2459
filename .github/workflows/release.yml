# docs/contributing/releasing.md says what to set up. The registries trust this file's name and its environments' names.
name: Release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
concurrency: release-${{ github.ref }}
defaults:
  run:
    shell: bash # in a container, the default is sh
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: node:26-trixie
      # The tests make namespaces and mounts, and keep their nodes' data in memory.
      options: --init --privileged --shm-size 8g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the compatibility checks read earlier releases
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: python3 .ci/release check "$GITHUB_REF_NAME"
      # Before the tests, because a file that they left in the checkout would change the binaries' version.
      - run: make dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: bin/dist
          overwrite: true
      - run: make release-check
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ github.run_attempt }}
          include-hidden-files: true
          path: |
            .cache/results
            bin/_artifacts

  pypi:
    needs: check
    if: vars.PYPI_UPLOAD_URL != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        target: [pypi-server, pypi-library]
    # PyPI lets one workflow and environment create only one project.
    environment: ${{ matrix.target }}
    permissions:
      contents: read
      id-token: write
    steps:
      - &checkout
        uses: actions/checkout@v7
        with:
          persist-credentials: false
      - &python
        uses: actions/setup-python@v7 # reads .python-version
      - &download
        uses: actions/download-artifact@v8
        with:
          name: dist
          path: bin/dist
      - run: pipx install uv==0.14.1
      - run: python3 .ci/release publish "$GITHUB_REF_NAME" ${{ matrix.target }}
        env:
          PYPI_UPLOAD_URL: ${{ vars.PYPI_UPLOAD_URL }}

  npm:
    needs: check
    if: vars.NPM_REGISTRY != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 70
    environment: npm
    permissions:
      contents: read
      id-token: write
    steps:
      - *checkout
      - *python
      - *download
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          registry-url: ${{ vars.NPM_REGISTRY }}
          package-manager-cache: false
      - run: python3 .ci/release publish "$GITHUB_REF_NAME" npm
        env:
          NPM_REGISTRY: ${{ vars.NPM_REGISTRY }}

  image-and-chart:
    needs: check
    if: vars.REGISTRY_HOST != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
      packages: write
    steps:
      - *checkout
      - *python
      - *download
      - uses: docker/setup-buildx-action@v4
      # Helm reads Docker's credentials too.
      - uses: docker/login-action@v4
        with:
          registry: ${{ vars.REGISTRY_HOST }}
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: python3 .ci/release publish "$GITHUB_REF_NAME" image chart
        env:
          REGISTRY: ${{ vars.REGISTRY_HOST }}/${{ github.repository_owner }}

  # Last, because it announces the release. A job without its variable is skipped, which does not stop this one.
  github:
    needs: [check, pypi, npm, image-and-chart]
    if: ${{ !cancelled() && !contains(needs.*.result, 'failure') && !contains(needs.*.result, 'cancelled') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - *checkout
      - *python
      - *download
      - run: python3 .ci/release publish "$GITHUB_REF_NAME" github
        env:
          GH_TOKEN: ${{ github.token }}
