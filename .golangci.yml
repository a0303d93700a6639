# Checks that no linter covers are in lab/tidy.
version: "2"

formatters:
  enable: [gofumpt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable: [depguard, forbidigo, funlen, gochecknoinits, godox, gomoddirectives, gosec, lll, revive]
  exclusions:
    presets: [std-error-handling]
    rules:
      - source: '<-[\w.]+(:|$| })' # waiting on a channel of errors
        linters: [errcheck]
      - path: _test\.go$
        linters: [funlen, gosec]
      - path: ^(lab|node/ha/sim)/ # test tools
        linters: [gosec]
      # The stable formats have X25519 keys, and a hybrid recipient is too long to name a key.
      - text: 'SA1019: filippo\.io/age\.(GenerateX25519Identity|ParseX25519Recipient|ParseRecipients) '
        linters: [staticcheck]
      # forbidigo applies to the code that runs in the daemon and can meet a tenant's input.
      - path-except: ^(node|monitor|pamoauth|postgres|system/(process|systemd))
        linters: [forbidigo]
      - path: ^postgres/(upgrade/|archive/(archive|batch|dir|edits|foreign|pair|records|resolve|wal|walfile)\.go) # not run by root
        linters: [forbidigo]
      - path: ^(postgres/release|node/features/releases)/ # only root can change the installed files and their copies
        linters: [forbidigo]
      - path: _test\.go$|^node/ha/sim/|^postgres/(facts|pgtest)/
        linters: [forbidigo]
      - path: ^(node/(identity|membership|backend)/|node/lease\.go|monitor/history/) # their files are root's
        text: os\.Read|filepath\.Glob
        linters: [forbidigo]
      # No cluster's OS user can replace a component of the paths that these files use.
      - path: ^(node/(identity|membership|backend|daemon|features/gitsync)/|node/lease\.go|monitor/(history|load)|pamoauth/)
        text: use package userfs
        linters: [forbidigo]
      - path: ^(node/instance/(disks|volumes)|node/features/incidents/unseen|postgres/control/(durable|diskprobe)|system/process/(postgres|stall)|monitor/procfiles)\.go
        text: use package userfs
        linters: [forbidigo]
  settings:
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^(io\.ReadAll|os\.Read(File|Dir)|filepath\.(Glob|Walk(Dir)?)|fs\.WalkDir|exec\.Cmd\.CombinedOutput|(pgx|pgconn)\.Connect(Config)?)$
          msg: has no limit; use package untrusted or userfs
        - pattern: ^os\.(Open\w*|Create\w*|WriteFile|L?[sS]tat|Readlink|Remove\w*|Rename|Mkdir\w*|L?[cC]h(own|mod|times)|(L|Syml)ink|Truncate|\w+FS)$
          msg: follows a tenant's links as root; use package userfs
        - pattern: ^(unix|syscall)\.(Open|Creat|L?[sS]tat(fs|x)?|Fstatat|Readlink|Unlink|Rmdir|Rename|Mkdir|L?[cC]h(own|mod)|Fch(own|mod)at|(L|Syml)ink|Truncate)(at2?)?$
          msg: follows a tenant's links as root; use package userfs
        - pattern: ^(filepath\.EvalSymlinks|durable\.(SyncDirs|(Options\.)?Write\w+))$
          msg: follows a tenant's links as root; use package userfs
        - pattern: ^netutil\.LimitListener$
          msg: lets idle clients lock others out; use package connlimit
    funlen: {lines: -1, statements: 50}
    lll: {line-length: 120}
    staticcheck:
      checks: [all, -QF*] # QF are editor refactorings, not defects
    revive:
      rules:
        - name: exported
          arguments: [disable-stuttering-check]
        - name: package-comments
        - name: file-length-limit
          arguments: [{max: 600, skipBlankLines: true, skipComments: true}]
    gosec:
      excludes:
        - G101 # reports names of key files and settings as credentials
        - G103 # the guard needs unsafe for shared memory and ioctls
        - G104 # duplicates errcheck
        - G115 # integer conversions: LSNs, sizes and PIDs are bounded by their sources
        - G204 # pgctl's job is to run PostgreSQL's programs; it passes arguments without a shell
        - G304 # paths come from the configuration
        - G404 # math/rand provides jitter; secrets come from crypto/rand
        - G602 # overlooks a check of the length in a recursive function
        - G703 # taint analysis treats the user's own flags and environment as hostile
        - G704 # likewise
      config: # the postgres user must traverse directories and read files that root creates
        G301: "0755"
        G302: "0755"
        G306: "0644"

    # Imports point down; see docs/internals/DESIGN.md. The compiler already rejects cycles.
    depguard:
      rules:
        below-node:
          files:
            - "${base-path}/{kube,provision,monitor,pamoauth,manifest,backup,postgres,system,raftstore,api,model,internal}/**"
            - "!$test"
          deny:
            - pkg: github.com/pgctl/pgctl/node
        below-provision:
          files:
            - "${base-path}/{monitor,pamoauth,manifest,backup,postgres,system,raftstore,api,model,internal}/**"
            - "!$test"
          deny:
            - pkg: github.com/pgctl/pgctl/provision
        below-monitor:
          files:
            - "${base-path}/{backup,postgres,system,raftstore,api,model,internal}/**"
            - "!$test"
          deny:
            - pkg: github.com/pgctl/pgctl/monitor
            - pkg: github.com/pgctl/pgctl/pamoauth
            - pkg: github.com/pgctl/pgctl/manifest
        below-restore:
          files: ["${base-path}/backup/repository/**"]
          deny:
            - {pkg: github.com/pgctl/pgctl/backup/restore, desc: offer restores an operation instead}
        below-backup:
          files:
            - "${base-path}/{postgres,system,raftstore,api,model,internal}/**"
            - "!$test"
          deny:
            - pkg: github.com/pgctl/pgctl/backup
        below-postgres:
          files:
            - "${base-path}/{system,raftstore,api,model,internal}/**"
            - "!$test"
          list-mode: lax
          allow: [github.com/pgctl/pgctl/postgres/hba$, github.com/pgctl/pgctl/postgres/pgdata$]
          deny:
            - pkg: github.com/pgctl/pgctl/postgres
        formats: # lie directly above model, so that no layer needs a parser of its own
          files: ["${base-path}/postgres/{hba,pgdata}/*.go", "!$test"]
          allow: [$gostd, github.com/pgctl/pgctl/internal, github.com/pgctl/pgctl/model$]
        below-system:
          files:
            - "${base-path}/{raftstore,api,model,internal}/**"
            - "!$test"
          deny:
            - pkg: github.com/pgctl/pgctl/system
        below-raftstore:
          files:
            - "${base-path}/{kube,api,model,internal}/**"
            - "!$test"
          deny:
            - pkg: github.com/pgctl/pgctl/raftstore
        below-api:
          files: ["${base-path}/{model,internal}/**", "!$test"]
          deny: [{pkg: github.com/pgctl/pgctl/api}]
        below-model:
          files: ["${base-path}/internal/**", "!$test"]
          deny: [{pkg: github.com/pgctl/pgctl/model}]
        pure:
          files: ["${base-path}/{api,model,model/approval,model/disk,model/placement,model/voters,node/ha,node/rollout}/*.go", "!$test"]
          allow: [$gostd, github.com/pgctl/pgctl/model, github.com/pgctl/pgctl/postgres/hba$]
        pure-health:
          files: ["${base-path}/node/health/*.go", "!$test"]
          allow: [$gostd, github.com/pgctl/pgctl/api$, github.com/pgctl/pgctl/model, github.com/pgctl/pgctl/node/ha$]
        failover-core: # imports no feature
          files: ["${base-path}/node/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/pgctl/pgctl/internal
            - github.com/pgctl/pgctl/model
            - github.com/pgctl/pgctl/node/budget
            - github.com/pgctl/pgctl/node/ha$
            - github.com/pgctl/pgctl/node/peer
            - github.com/pgctl/pgctl/node/rollout
            - github.com/pgctl/pgctl/node/standby
            - github.com/pgctl/pgctl/node/successor
        daemon-core: # knows features only as a feature.Feature
          files:
            - "${base-path}/node/**"
            - "!${base-path}/node/{features,apitest}/**"
            - "!${base-path}/node/daemon/features.go"
            - "!$test"
          deny:
            - {pkg: github.com/pgctl/pgctl/node/features, desc: add what the core needs to feature.Feature}
        outside-cmd:
          files: ["!${base-path}/cmd/**", "!$test"]
          deny:
            - {pkg: github.com/pgctl/pgctl/kube, desc: only cmd imports the adapter}
            - {pkg: github.com/pgctl/pgctl/node/daemon, desc: only cmd imports the daemon}
            - {pkg: github.com/urfave/cli, desc: flags belong in cmd}
        outside-raftstore:
          files: ["!${base-path}/raftstore/*.go"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: use package raftstore}
        shipped:
          files: ["!${base-path}/lab/**", "!${base-path}/node/ha/sim/**", "!$test"]
          deny:
            - {pkg: github.com/pgctl/pgctl/lab, desc: test tools are not shipped}
            - {pkg: github.com/pgctl/pgctl/node/ha/sim, desc: test tools are not shipped}
