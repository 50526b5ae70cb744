version: "2"
run:
  timeout: 30m # with empty caches, it first compiles every package
  build-tags: [grpcnotrace, long, bench, vm, model, harness, docker, services, campaign, kubernetes, ascendhost]
linters:
  default: none
  enable: [govet, staticcheck, errcheck, ineffassign, unused, errorlint, depguard, forbidigo, revive, misspell, unconvert, bodyclose, nilerr, gocritic]
  settings:
    depguard:
      rules:
        leaves: # sandbox, npu and cas import nothing of ours but what is below them
          files: ["**/cas/**", "**/sandbox/**", "**/npu/**"]
          deny:
            - { pkg: skerry.internal/runnerd, desc: "leaf packages import nothing of ours" }
            - { pkg: skerry.internal/coordinator, desc: "leaf packages import nothing of ours" }
            - { pkg: skerry.internal/proto, desc: "leaf packages import nothing of ours" }
            - { pkg: skerry.internal/envmgr, desc: "leaf packages import nothing of ours" }
            - { pkg: skerry.internal/config, desc: "leaf packages import nothing of ours" }
        runnerd:
          files: ["**/runnerd/**"]
          deny: [{ pkg: skerry.internal/coordinator, desc: "runnerd and coordinator never import each other" }]
        coordinator:
          files: ["**/coordinator/**"]
          deny:
            - { pkg: skerry.internal/runnerd, desc: "runnerd and coordinator never import each other" }
            - { pkg: skerry.internal/cas, desc: "the coordinator holds no files" }
            - { pkg: skerry.internal/sandbox, desc: "the coordinator runs nothing" }
    forbidigo:
      analyze-types: true
      forbid:
        - { pattern: '^time\.(Now|Since|Until)$', pkg: '^time$', msg: "the state machine takes its time from the command" }
        - { pattern: '^rand\..*$', msg: "the state machine is deterministic" }
    revive:
      rules:
        - name: package-comments
        - name: exported
          arguments: [disableStutteringCheck]
        - name: context-as-argument
        - name: error-return
        - name: error-naming
        - name: superfluous-else
    staticcheck:
      checks: [all, -ST1000, -QF1008, -ST1005, -QF1001]
    gocritic:
      disabled-checks: [ifElseChain, singleCaseSwitch, exitAfterDefer, appendAssign]
    errcheck:
      exclude-functions: # nothing could be done, and where it matters the code does check
        - (*os.File).Close
        - (io.Closer).Close
        - (*skerry.internal/cas.File).Close
        - golang.org/x/sys/unix.Close
        - os.Remove
        - os.RemoveAll
        - fmt.Fprintf
        - fmt.Fprintln
        - syscall.RawSyscall
        - syscall.RawSyscall6
  exclusions:
    generated: strict
    rules:
      - path-except: (coordinator/state|runnerd/internal/instance/instancestate)/.*
        linters: [forbidigo]
      - path: (cas|sandbox/supervisor)/internal/ # exported only to the rest of the store or the supervisor
        linters: [revive]
        text: "^exported: "
      - path: _test\.go|e2e/internal/devtest/
        linters: [forbidigo, errcheck, revive, bodyclose, gocritic]
formatters:
  enable: [gofmt]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
