# Run it with `make lint`; the version is pinned in .ci/tools/go.mod.
version: "2"

run:
  build-tags: [oracle, released]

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
    # The layers and the place of each library are in testenv/arch_test.go.
    depguard:
      rules:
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
    ireturn:
      allow: [anon, error, empty, stdlib, generic, 'github.com/hashicorp/raft\.', 'github.com/cockroachdb/pebble/v2/vfs\.', 'nats.go/jetstream\.', 'clients/go\.Option']
    lll:
      line-length: 125
      tab-width: 4
    # These two would only ask to rewrite old code for Go 1.27.
    modernize:
      disable: [embedlit, stringscut]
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
      - path: _test\.go|/ingresstest/
        linters: [cyclop, funlen, gocognit, gochecknoglobals, gosec, ireturn, lll, modernize, nestif, noctx, thelper, unparam]
      - path: _test\.go|/ingresstest/
        text: flag-parameter|argument-limit|function-result-limit|unused-parameter
        linters: [revive]
      # A poll ends with its test.
      - path: _test\.go
        text: Function `(Until|request)
        linters: [contextcheck]
      - path: _test\.go
        text: context\.Background|zap\.New
        linters: [forbidigo]
      - path: _test\.go
        text: Error return value of `[^`]*\.Close` is not checked
        linters: [errcheck]
      - path: /ingresstest/
        text: "^exported:"
        linters: [revive]
      # Scopes of servers end by Close, not with the context of their start.
      - path: ^(node/(start|stop|frontend/frontend)|ingress/(server|engine/manager))\.go$
        linters: [contextcheck]
      # The harness starts processes and files of its own.
      - path: ^testenv/
        linters: [gosec]
      - path: cmd/.*/main\.go|^docs/examples/|^testenv/clients/((programs|corpus)/.*/main|suite/cluster_test)\.go
        linters: [forbidigo]
      # The header of a user's program is data for the runner, which gofmt would rewrite as a package comment.
      - path: ^testenv/clients/corpus/
        text: ^package-comments
        linters: [revive]
      - path: ^(cmd|node)/
        text: zap\.
        linters: [forbidigo]
      # Applications use the standard library's logger, and declare their tasks as variables.
      - path: ^(clients|docs/examples|testenv/clients|testenv/bench/peerbench)/
        text: import 'log
        linters: [depguard]
      - path: ^(docs/examples|testenv/clients)/
        linters: [gochecknoglobals]
      # A coalesced message and a job's outcome outlive the context of any one caller.
      - path: ^clients/go/
        linters: [contextcheck]
      - path: ^clients/go/transport/publish\.go
        linters: [forbidigo]
      # These modules use the library or the server from the same checkout.
      - path: ^((clients/go/otel|docs/examples/go|testenv/.*)/)?go\.mod$
        linters: [gomoddirectives]
      # Tables of data: long lines, one variable.
      - path: (^|/)([a-z0-9_]+_table|jsapi/errors)\.go$
        linters: [gochecknoglobals, lll]

formatters:
  enable: [gci, gofumpt]
  settings:
    gci:
      sections: [standard, default, prefix(github.com/holdfast-mq/holdfast)]
      custom-order: true
    # Only .ci/fmt enables it, for the files that have a line that is too long.
    golines:
      max-len: 125
      tab-len: 4
      shorten-comments: true
      reformat-tags: false
      chain-split-dots: false
    gofumpt:
      extra:
        group-params: true

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false
