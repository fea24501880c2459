name: Soak
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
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
      - run: apt-get install -qy --no-install-recommends default-jdk-headless maven
      - run: make soak
        timeout-minutes: 335 # leaves time to upload the logs
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          include-hidden-files: true
          path: |
            .cache/results
            bin/_artifacts
