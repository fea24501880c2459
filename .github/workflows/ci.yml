name: CI
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
defaults:
  run:
    shell: bash
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: node:26-trixie
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the compatibility checks read earlier releases
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: make check
      - id: list
        run: echo "stages=[\"$(make list-test-stages | sed 's/ /","/g')\"]" >>"$GITHUB_OUTPUT"

  test:
    needs: check
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.check.outputs.stages) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: node:26-trixie
      # The tests make namespaces and mounts, and keep their nodes' data in memory.
      options: --init --privileged --shm-size 8g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # some tests compare with earlier releases
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: make ci-all STAGES=${{ matrix.stage }}
