# Run it with `make lint`; the version is pinned in .ci/tools/go.mod.
version: "2"

run:
  timeout: 20m

linters:
  default: none
  enable:
    # Correctness.
    - bidichk
    - bodyclose
    - contextcheck
    - durationcheck
    - errcheck
    - errname
    - errorlint
    - exhaustive
    - fatcontext
    - gomoddirectives
    - gosec
    - govet
    - ineffassign
    - makezero
    - nilerr
    - nilnesserr
    - noctx
    - reassign
    - recvcheck
    - staticcheck
    - unparam
    - unused
    - wastedassign
    # Architecture.
    - containedctx
    - depguard
    - embeddedstructfieldcheck
    - forbidigo
    - gochecknoglobals
    - gochecknoinits
    - interfacebloat
    - ireturn
    # Size.
    - cyclop
    - funlen
    - gocognit
    - lll
    - nestif
    # Clarity.
    - gocritic
    - godot
    - intrange
    - misspell
    - modernize
    - nakedret
    - nolintlint
    - predeclared
    - revive
    - unconvert
    - usestdlibvars
    # Tests.
    - thelper
    - usetesting
  settings:
    cyclop:
      max-complexity: 17
    # Who may import what: the table of testenv/arch_test.go once more, so that editors show it at once.
    # A path is a prefix; a path that ends in $ is exact; the longer of an allow and a deny wins.
    depguard:
      rules:
        storage:
          files: ["**/storage/**"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/ingress, desc: storage is the bottom layer}
            - {pkg: github.com/holdfast-mq/holdfast/replication, desc: storage is the bottom layer}
            - {pkg: github.com/holdfast-mq/holdfast/discovery, desc: storage is the bottom layer}
        record:
          files: ["**/storage/record/**", "!$test"]
          list-mode: strict
          allow: [$gostd]
        seglog:
          files: ["**/storage/seglog/**", "!$test"]
          list-mode: lax
          allow:
            - github.com/cockroachdb/pebble/v2/vfs
            - github.com/holdfast-mq/holdfast/storage/record
          deny:
            - {pkg: github.com/holdfast-mq/holdfast, desc: the segment log knows records of bytes only}
            - {pkg: github.com/cockroachdb/pebble, desc: the segment log needs pebble/v2/vfs only}
        discovery:
          files: ["**/discovery/**"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/, desc: discovery imports no package of ours}
        replication:
          files: ["**/replication/**"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/ingress, desc: replication is below ingress}
            - {pkg: github.com/holdfast-mq/holdfast/discovery, desc: cmd passes the members in}
        replication-parts:
          files: ["**/replication/command/**", "**/replication/transport/**", "!$test"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/replication$, desc: parts do not import the whole}
            - {pkg: github.com/holdfast-mq/holdfast/storage$, desc: parts see storage/record}
            - {pkg: github.com/holdfast-mq/holdfast/storage/seglog, desc: parts see storage/record}
        command:
          files: ["**/replication/command/**", "!$test"]
          list-mode: strict
          allow: [$gostd, github.com/holdfast-mq/holdfast/storage/record]
        ingress:
          files: ["**/ingress/**", "!$test"]
          list-mode: lax
          allow:
            - github.com/holdfast-mq/holdfast/replication/command
            - github.com/holdfast-mq/holdfast/storage/record
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/replication, desc: ingress declares the interfaces it needs; replication/command is formats only}
            - {pkg: github.com/holdfast-mq/holdfast/discovery, desc: cmd wires the cluster}
            - {pkg: github.com/holdfast-mq/holdfast/storage, desc: ingress sees storage/record and its own Reader}
        ingress-siblings:
          files: ["**/ingress/publish/**", "**/ingress/deliver/**", "**/ingress/api/**", "!$test"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/ingress$, desc: parts do not import the whole}
            - {pkg: github.com/holdfast-mq/holdfast/ingress/publish, desc: siblings meet in ingress/internal/engine and share ingress/plan}
            - {pkg: github.com/holdfast-mq/holdfast/ingress/deliver, desc: siblings meet in ingress/internal/engine and share ingress/plan}
            - {pkg: github.com/holdfast-mq/holdfast/ingress/api, desc: siblings meet in ingress/internal/engine and share ingress/plan}
            - {pkg: github.com/holdfast-mq/holdfast/ingress/hub, desc: siblings know no server}
        engine-parts:
          files: ["**/ingress/internal/leader/**", "**/ingress/internal/consumer/**", "**/ingress/internal/maintenance/**",
            "**/ingress/internal/direct/**", "**/ingress/internal/deadletter/**", "**/ingress/internal/history/**",
            "**/ingress/internal/jobcontrol/**"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/ingress$, desc: parts do not import the whole}
            - {pkg: github.com/holdfast-mq/holdfast/ingress/internal/consumer, desc: parts share only internal/leader}
            - {pkg: github.com/holdfast-mq/holdfast/ingress/internal/maintenance, desc: parts share only internal/leader}
        server-parts:
          files: ["**/ingress/internal/**", "!**/ingress/internal/engine/**", "!$test"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/ingress$, desc: parts do not import the whole}
            - {pkg: github.com/holdfast-mq/holdfast/ingress/internal/engine, desc: only the root of ingress imports the engine}
        node-parts:
          files: ["**/cmd/node/internal/**", "!**/cmd/node/internal/admin/**", "!$test"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/cmd/node$, desc: parts do not import the whole}
            - {pkg: github.com/holdfast-mq/holdfast/cmd/node/internal/controller, desc: only the root starts the controller}
            - {pkg: github.com/holdfast-mq/holdfast/cmd/node/internal/frontend, desc: declare the interface that you need}
            - {pkg: github.com/holdfast-mq/holdfast/cmd/node/internal/lifecycle, desc: declare the interface that you need}
            - {pkg: github.com/holdfast-mq/holdfast/cmd/node/internal/nodetest, desc: for tests only}
        ingress-leaves:
          files: ["**/ingress/plan/**", "**/ingress/link/**", "**/ingress/conn/**", "**/ingress/hub/**", "!$test"]
          list-mode: lax
          allow:
            - github.com/holdfast-mq/holdfast/ingress/jsapi
            - github.com/holdfast-mq/holdfast/ingress/internal/fair
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/ingress, desc: a leaf of ingress imports ingress/jsapi at most}
        cmd-is-the-top:
          files: ["!**/cmd/**", "!**/testenv/**", "!**/ingress/worker/*_test.go"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/cmd, desc: nothing imports the composition root}
        jsapi:
          files: ["**/ingress/jsapi/**", "!$test"]
          list-mode: strict
          allow: [$gostd, github.com/holdfast-mq/holdfast/ingress/internal/subjecttree]
        nats-only-in-ingress:
          files: ["!**/ingress/**", "!**/testenv/**", "!**/cmd/jsbench/**", "!**/cmd/holdfast/**", "!**/docs/examples/**", "!$test"]
          deny:
            - {pkg: github.com/nats-io, desc: only ingress speaks NATS}
        pebble-only-in-storage:
          files: ["!**/storage/**", "!**/testenv/**", "!$test"]
          deny:
            - {pkg: github.com/cockroachdb/pebble, desc: only storage knows Pebble; use storage.FS for a file system}
        raft-only-in-replication:
          files: ["!**/replication/**", "!**/testenv/**"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: only replication knows Raft}
        serf-only-in-discovery:
          files: ["!**/discovery/**"]
          deny:
            - {pkg: github.com/hashicorp/serf, desc: only discovery knows Serf}
            - {pkg: github.com/hashicorp/memberlist, desc: only discovery knows Serf}
        nats-server-only-in-hub:
          files: ["!**/ingress/hub/**", "!**/testenv/**", "!$test"]
          deny:
            - {pkg: github.com/nats-io/nats-server, desc: only ingress/hub embeds the server}
        flags-only-in-cmd:
          files: ["!**/cmd/**", "!**/testenv/**"]
          deny:
            - {pkg: github.com/alecthomas/kong, desc: only cmd knows flags}
            - {pkg: gopkg.in/yaml, desc: only cmd reads configuration files}
        testenv-only-in-tests:
          files: ["!**/testenv/**", "!$test"]
          deny:
            - {pkg: github.com/holdfast-mq/holdfast/testenv, desc: test harness}
        one-way-to-do-it:
          deny:
            - {pkg: github.com/pkg/errors, desc: use errors and fmt}
            - {pkg: github.com/stretchr/testify, desc: use testing and go-cmp}
            - {pkg: io/ioutil, desc: use io and os}
            - {pkg: log$, desc: use the zap.Logger passed in}
            - {pkg: log/slog, desc: use the zap.Logger passed in}
            - {pkg: math/rand$, desc: use math/rand/v2 with a seeded source}
    # A nameless struct that holds a mutex and what it guards says so best ("mu struct { sync.Mutex; … }").
    embeddedstructfieldcheck:
      forbid-mutex: false
      empty-line: false
    errcheck:
      check-type-assertions: true
    exhaustive:
      default-signifies-exhaustive: true
    forbidigo:
      analyze-types: true
      forbid:
        - {pattern: '^fmt\.Print(f|ln)?$', msg: log through the zap.Logger passed in}
        - {pattern: '^os\.Exit$', msg: only main ends the process}
        - {pattern: '^time\.Sleep$', msg: wait for a condition}
        - {pattern: '^context\.(Background|TODO)$', msg: take the caller's context}
        - {pattern: '^zap\.(New|Must|NewProduction|NewDevelopment|NewExample|L|S|ReplaceGlobals)$', msg: zap is built in cmd and passed down}
    funlen:
      lines: 70
      statements: 50
      ignore-comments: true
    gocognit:
      min-complexity: 25
    gocritic:
      enabled-tags: [diagnostic, performance]
      disabled-checks: [hugeParam]
      settings:
        rangeValCopy: {sizeThreshold: 512}
    gosec:
      excludes: [G104, G115, G304]
    govet:
      enable-all: true
      disable: [fieldalignment, shadow]
    interfacebloat:
      max: 6
    ireturn:
      allow: [anon, error, empty, stdlib, generic, 'github.com/hashicorp/raft\.', 'github.com/cockroachdb/pebble/v2/vfs\.', 'nats.go/jetstream\.']
    lll:
      line-length: 125
      tab-width: 4
    nakedret:
      max-func-lines: 0
    nestif:
      min-complexity: 6
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - {name: argument-limit, arguments: [5]}
        - {name: context-as-argument}
        - {name: defer}
        - {name: early-return}
        - {name: error-naming}
        - {name: error-strings}
        - {name: exported}
        - {name: flag-parameter}
        - {name: function-result-limit, arguments: [3]}
        - {name: indent-error-flow}
        - {name: package-comments}
        - {name: receiver-naming}
        - {name: superfluous-else}
        - {name: unexported-return}
        - {name: unused-parameter}
    staticcheck:
      checks: [all, -ST1000]
  exclusions:
    generated: strict
    rules:
      - path: _test\.go
        linters: [cyclop, funlen, gocognit, gochecknoglobals, gosec, ireturn, lll, modernize, nestif, noctx, thelper, unparam]
      - path: _test\.go
        text: flag-parameter|argument-limit|function-result-limit|unused-parameter
        linters: [revive]
      - path: _test\.go
        text: context\.Background|zap\.New
        linters: [forbidigo]
      - path: _test\.go
        text: Error return value of `[^`]*\.Close` is not checked
        linters: [errcheck]
      # Scopes of servers end by Close, not with the context of their start.
      - path: ^(cmd/node/(start|stop|internal/frontend/frontend)|ingress/(server|internal/engine/manager))\.go$
        linters: [contextcheck]
      # The harness starts processes and files of its own.
      - path: ^testenv/
        linters: [gosec]
      - path: cmd/.*/main\.go|^docs/examples/
        linters: [forbidigo]
      - path: ^cmd/
        text: zap\.
        linters: [forbidigo]
      # Tables of data: long lines, one variable.
      - path: (^|/)([a-z0-9_]+_table|jsapi/errors)\.go$
        linters: [gochecknoglobals, lll]

formatters:
  enable: [gci, gofumpt]
  settings:
    gci:
      sections: [standard, default, prefix(github.com/holdfast-mq/holdfast)]
      custom-order: true
    gofumpt:
      extra:
        group-params: true

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false
