name: Set up the tools
description: Installs the tools of CI, the release check and the soak in a Debian container that has Node.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v7
      with:
        # The newest patch release, for its security fixes. go.mod names the oldest one that works.
        go-version: "1.27"
        check-latest: true
        cache-dependency-path: "**/go.sum"
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        micromamba create --quiet --yes --prefix /opt/python --channel conda-forge "python=$(cat .python-version)"
        echo /opt/python/bin >>"$GITHUB_PATH"
        apt-get update -q
        apt-get install -qy --no-install-recommends buildah busybox-static e2fsprogs fuse3 iproute2 \
          mmdebstrap openssh-client qemu-system-x86 qemu-user qemu-utils
    - shell: bash
      run: .ci/run --install
