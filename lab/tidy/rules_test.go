package tidy

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// instanceControl is the code that decides about instances or acts on them.
var instanceControl = []string{"node/*.go", "node/budget/", "node/instance/", "postgres/", "system/"}

var rules = []rule{
	{
		name: "purity",
		paths: []string{
			"model/*.go", "node/ha/*.go", "model/placement/*.go", "node/rollout/*.go", "model/voters/*.go",
			"model/disk/*.go", "model/approval/*.go", "provision/effects/*.go",
			"api/rebalance/*.go", "node/discovery/vip/plan.go", "node/features/poolers/route.go",
			"postgres/tuning/*.go", "node/standby/*.go", "system/vipguard/decide.go", "backup/repository/aging.go",
			"raftstore/fsm/", // must give the same result on every server
			"node/features/volumes/size.go", "node/features/upgrades/decide.go", "node/features/migrations/decide.go",
			"node/features/webhooks/message.go",
			"node/features/autovacuum/decide.go", "node/features/disks/forecast.go", "node/features/disks/warnings.go",
			"node/features/advice/decide.go", "node/features/advice/indexes.go", "node/features/advice/vacuum.go",
		},
		except:   []string{"raftstore/fsm/snapshot.go"}, // decodes rows in parallel, and delivers them in order
		violates: impure,
		advice:   "pure code uses no I/O, clock, randomness or goroutine; pass the value in",
		good:     []string{`import "net/netip"`, "var _ = time.Second"},
		bad: []string{
			`import "os"`, `import "net"`, `import "math/rand/v2"`, `import "github.com/pgctl/pgctl/internal/clock"`,
			"var _ = time.Now()", "func f() { go f() }",
		},
	},
	{
		name:     "system clock",
		paths:    instanceControl,
		except:   []string{"system/netif/neighbor.go", "system/vipguard/guard.go"}, // the deadline of a socket
		violates: func(n ast.Node) bool { return selectsTime(n, "Now", "Since", "Until") },
		advice:   "use the injected clock, which cannot be set and includes suspended time",
		good:     []string{"var _ = time.NewTimer(d)"},
		bad:      []string{"var _ = time.Now()", "var _ = time.Until(t)"},
	},
	{
		name:     "clock of features",
		paths:    []string{"node/features/", "node/discovery/"},
		violates: func(n ast.Node) bool { return mentions(n, "SinceBoot") },
		advice:   "use feature.Env.Clock, which tests run in virtual time",
		good:     []string{"var _ = env.Clock.Now()"},
		bad:      []string{"var _ = clock.SinceBoot()"},
	},
	{
		name:  "wall clock",
		paths: instanceControl,
		except: []string{
			"node/maintenance.go", // scheduled tasks
			"node/planned.go",     // maintenance windows
		},
		violates: func(n ast.Node) bool {
			selector, ok := n.(*ast.SelectorExpr)
			return ok && selector.Sel.Name == "WallClock"
		},
		advice: "decisions about instances must not depend on the wall clock",
		good:   []string{"var _ = n.Clock()"},
		bad:    []string{"var _ = n.WallClock()"},
	},
	{
		name: "WAL file names",
		except: []string{
			"postgres/wal/",
			"lab/", "internal/writer/", // clients that judge a cluster from outside
		},
		violates: spellsWALName,
		advice:   "parse and format the names of WAL files with postgres/wal",
		good:     []string{"var _ = wal.HistoryName(t)", `var _ = "monitor.history_hours"`, "var _ = sum[:8]"},
		bad: []string{
			`var _ = fmt.Sprintf("%08X", t)`, `var _ = dir + ".history"`, "var _ = `^[0-9A-F]{24}$`", "var _ = name[:8]",
			`var _ = "select pg_walfile_name(lsn)"`,
		},
	},
	{
		name:  "WAL headers",
		paths: []string{"postgres/", "backup/", "node/features/", "node/instance/", "monitor/", "cmd/"},
		except: []string{
			"postgres/wal/",
			"postgres/control/logical_slots.go", // the state of a slot
			// Pages of relations, and their rows.
			"backup/changes/catalog.go", "backup/datacopy/page.go", "postgres/archive/edits.go",
			"backup/datacopy/content.go", "backup/restore/partial.go",
		},
		violates: func(n ast.Node) bool { return mentions(n, "NativeEndian") },
		advice:   "decode WAL and pg_control with postgres/wal; list the reader of another format in this rule",
		good:     []string{"var _ = binary.BigEndian.Uint64(message)"},
		bad:      []string{"var _ = binary.NativeEndian.Uint64(page[8:])"},
	},
	{
		name: "relation paths",
		except: []string{
			"postgres/pgdata/", "lab/",
			"backup/datacopy/catalog.go", // in SQL
			"system/reserve/job.go",      // a lower layer
		},
		violates: func(n ast.Node) bool {
			literal, ok := n.(*ast.BasicLit)
			return ok && relationPathText.MatchString(literal.Value)
		},
		advice: "parse and format the paths in a data directory with postgres/pgdata",
		good:   []string{"var _ = pgdata.TablespaceDir"},
		bad:    []string{`var _ = dir + "/pg_tblspc"`, `var _ = file + "_vm"`, "var _ = `^base/(\\d+)`"},
	},
	{
		name: "durations and times",
		except: []string{
			"model/duration.go", "model/times.go", "lab/", "node/ha/sim/",
			// Names that pgctl has formatted.
			"backup/repository/keys.go", "backup/repository/snapshot.go", "manifest/clone.go", "model/secrets.go",
			// The output of the daemon, PostgreSQL and PgBouncer.
			"cmd/pgctl/internal/dev/logs.go", "node/features/logs/parse.go", "postgres/pooler/clients.go",
			"node/features/adoption/outcome/appearance.go",
			"provision/host/packages.go", // systemd's
		},
		violates: func(n ast.Node) bool {
			isFlag := mentions(n, "DurationFlag") || mentions(n, "TimestampFlag")
			return isFlag || selectsTime(n, "Parse", "ParseInLocation", "ParseDuration")
		},
		advice: "parse what a user writes with package model; list the reader of another format in this rule",
		good:   []string{`var _, _ = model.ParseDuration(text, "keep")`},
		bad:    []string{"var _, _ = time.ParseDuration(s)", "var _, _ = time.Parse(l, s)", "var _ = cli.DurationFlag{}"},
	},
	{
		name: "who may take over",
		except: []string{
			"model/tags.go", "lab/", "node/ha/sim/",
			"manifest/tags.go", "node/discovery/patroni/documents.go", // they only copy the tag
			"node/ha/catchup.go", // an interim primary is promoted despite it
		},
		violates: func(n ast.Node) bool {
			selector, ok := n.(*ast.SelectorExpr)
			return ok && selector.Sel.Name == "NoFailover"
		},
		advice: "ask model.Tags.Promotable, or one of its stricter variants",
		good:   []string{"var _ = tags.Promotable()", "var _ = model.Tags{NoFailover: true}"},
		bad:    []string{"var _ = !tags.NoFailover"},
	},
	requestRule,
	{
		name:     "sessions",
		except:   []string{"postgres/session/"},
		violates: opensSession,
		advice:   "use session.Open with a profile",
		good:     []string{"var _, _ = session.Open(ctx, config, session.Job())"},
		bad: []string{
			`func f() { config.RuntimeParams["role"] = "none" }`, "var _ = pgconn.Config{RuntimeParams: m}",
			"var _, _ = untrusted.Connect(ctx, config)",
		},
	},
	{
		name:     "control of instances",
		except:   []string{"node/instance/", "node/daemon/node.go", "postgres/control/", "postgres/pgtest/", "lab/"},
		violates: controlsInstance,
		advice:   "only the agent starts, stops and promotes an instance; use a control.Handle, and do not rename imports",
		good:     []string{"var _, _ = control.NewHandle(o)", "var _ model.Instance", "var _ = pg.Processes.Find"},
		bad: []string{
			"var _, _ = control.New(o)", "var _ = control.Instance{Handle: pg}", "var _, _ = instance.Open(deps, i, c)",
			`import c "github.com/pgctl/pgctl/postgres/control"`, `var _ = "select pg_promote()"`,
			"var _ = pg.Processes.KillAll(ctx, pg.PGData())",
		},
	},
	{
		name:  "goroutines",
		paths: []string{"node/", "monitor/", "pamoauth/", "postgres/", "system/"},
		except: []string{
			// Fencing or failover depends on these. After a panic, only a new daemon has a consistent state.
			"node/*.go", "node/daemon/", "node/peer/heartbeat.go", "node/instance/dirsync.go", "node/instance/stop.go",
			"postgres/control/attempt.go", "postgres/control/health.go", "postgres/control/waiter.go",
			// These supervise others.
			"node/service/", "node/instance/background.go", "monitor/task.go",
			// Its threads only run tasks that catch their own panics.
			"system/process/process.go",
			// These only wait for a process, a pipe or a connection.
			"system/process/child.go", "system/process/job.go", "node/gossip/transport.go",
			// These start goroutines only in a command, a child job or a test.
			"monitor/top/", "node/features/adoption/member/", "node/ha/sim/", "postgres/archive/", "postgres/pgtest/",
			"postgres/logical/guard.go", "postgres/logical/initialsync.go", "postgres/logical/schema.go",
		},
		violates: startsUnsupervised,
		advice:   "a panic in this goroutine ends the daemon; use service.Each, service.Run or package panics",
		good: []string{
			`func f() { go func() { defer panics.ToLog(log, "g"); g() }() }`,
			"func f() { wg.Go(func() { _ = service.Run(ctx, log, s) }) }",
		},
		bad: []string{"func f() { go g() }", "func f() { wg.Go(func() { g() }) }"},
	},
	{
		name:     "packed assignments",
		except:   []string{"node/ha/"}, // its mutations match its text
		tests:    true,
		violates: packsAssignments,
		advice:   "give each assignment its own line",
		good:     []string{"func f() { a, b = b, a }", "func f() { a, b, c := g() }"},
		bad:      []string{"func f() { a, b, c = 1, 2, 3 }", "func f() { a, b, c := 1, 2, 3 }", "var a, b, c = 1, 2, 3"},
	},
	{
		name:     "mixed condition",
		except:   []string{"node/ha/"},
		tests:    true,
		violates: mixesAndWithOr,
		advice:   "name the parts of the condition, or put parentheses around &&",
		good:     []string{"var _ = a || (b && c)", "var _ = (a || b) && c"},
		bad:      []string{"var _ = a || b && c", "var _ = a && b || c"},
	},
	{
		name:     "hidden assignment",
		except:   []string{"node/ha/"},
		tests:    true,
		violates: hidesAssignment,
		advice:   "move the assignment out of the if or switch statement",
		good: []string{
			"func f() { if a := g(); a {} }",
			"func f() { if _, err = g(); err != nil {} }",
			"func f() { if _, ok = m[k]; ok {} }",
		},
		bad: []string{
			"func f() { if a = g(); a {} }",
			"func f() { if a.b, err = g(); err != nil {} }",
			"func f() { if a {} else if n++; n > 1 {} }",
			"func f() { switch a = g(); a {} }",
		},
	},
}

var impureImport = regexp.MustCompile(
	`^"(os|os/.*|net|net/(http|rpc|smtp).*|math/rand.*|crypto/rand|syscall|io/ioutil|.*/internal/(clock|durable))"$`)

func impure(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.ImportSpec:
		return impureImport.MatchString(n.Path.Value)
	case *ast.GoStmt:
		return true
	}
	return selectsTime(n, "Now", "Since", "Until", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Sleep")
}

// selectsTime reports whether n refers to one of the named functions of package time.
func selectsTime(n ast.Node, names ...string) bool {
	selector, ok := n.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	pkg, ok := selector.X.(*ast.Ident)
	return ok && pkg.Name == "time" && slices.Contains(names, selector.Sel.Name)
}

func mentions(n ast.Node, name string) bool {
	identifier, ok := n.(*ast.Ident)
	return ok && identifier.Name == name
}

var (
	walNameText  = regexp.MustCompile(`%08(\[\d\])?X|A-F\]\{(8|16|24)\}|\.(history|partial)\b|pg_walfile_name\(`)
	walNameSlice = regexp.MustCompile(`(?i)(name|segment)\[(:8|8:)\]$`)
)

func spellsWALName(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BasicLit:
		return walNameText.MatchString(n.Value)
	case *ast.SliceExpr:
		return walNameSlice.MatchString(types.ExprString(n))
	}
	return false
}

var relationPathText = regexp.MustCompile(`pg_tblspc|_(fsm|vm)\b|\bbase/\(`)

func opensSession(n ast.Node) bool {
	selector, ok := n.(*ast.SelectorExpr)
	return mentions(n, "RuntimeParams") || (ok && strings.HasPrefix(types.ExprString(selector), "untrusted.Connect"))
}

var (
	controllingName = regexp.MustCompile(
		`^(control\.(New|Instance)|instance\.Open|.*\.Processes\.(Start\w*|Signal|Terminate\w*|KillAll))$`)
	controllingPackage = regexp.MustCompile(`/(postgres/control|node/instance)"$`)
)

func controlsInstance(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		return controllingName.MatchString(types.ExprString(n))
	case *ast.ImportSpec:
		return n.Name != nil && controllingPackage.MatchString(n.Path.Value)
	case *ast.BasicLit:
		return strings.Contains(n.Value, "pg_promote")
	}
	return false
}

var supervisor = regexp.MustCompile(`^(panics\.(Catch|ToError|ToLog)|service\.(Run|Recovering))$`)

func startsUnsupervised(n ast.Node) bool {
	if !startsGoroutine(n) {
		return false
	}
	for inner := range ast.Preorder(n) {
		if call, ok := inner.(*ast.CallExpr); ok && supervisor.MatchString(types.ExprString(call.Fun)) {
			return false
		}
	}
	return true
}

func startsGoroutine(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.GoStmt:
		return true
	case *ast.CallExpr:
		method, ok := n.Fun.(*ast.SelectorExpr)
		return ok && method.Sel.Name == "Go"
	}
	return false
}

func packsAssignments(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.AssignStmt:
		return len(n.Rhs) > 2
	case *ast.ValueSpec:
		return len(n.Values) > 2
	}
	return false
}

func mixesAndWithOr(n ast.Node) bool {
	isAnd := func(operand ast.Expr) bool {
		binary, ok := operand.(*ast.BinaryExpr)
		return ok && binary.Op == token.LAND
	}
	binary, ok := n.(*ast.BinaryExpr)
	return ok && binary.Op == token.LOR && (isAnd(binary.X) || isAnd(binary.Y))
}

func hidesAssignment(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.IfStmt:
		return changesVariable(n.Init)
	case *ast.SwitchStmt:
		return changesVariable(n.Init)
	}
	return false
}

var outcomeVariable = regexp.MustCompile(`^(_|ok|err|.*Err|.*\.err)$`)

// changesVariable reports whether a statement assigns to an existing variable other than an error or ok.
func changesVariable(statement ast.Stmt) bool {
	switch s := statement.(type) {
	case *ast.IncDecStmt:
		return true
	case *ast.AssignStmt:
		isValue := func(target ast.Expr) bool { return !outcomeVariable.MatchString(types.ExprString(target)) }
		return s.Tok != token.DEFINE && slices.ContainsFunc(s.Lhs, isValue)
	}
	return false
}
