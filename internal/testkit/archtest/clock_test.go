package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// serving are the packages that make up a node. A name that ends in "/" stands for all below it.
var serving = []string{
	"cluster", "cluster/", "transport", "transport/", "internal/auth/", "internal/node/", "internal/server", "internal/server/", "internal/webhook",
}

// machineClock names the functions of a node that may tell the time by the clock of their machine, each with the reason.
var machineClock = map[string]string{
	"cluster/node_config.go defaults":                 "sets the clock that the node compares with its peers",
	"cluster/node_parts.go newClock":                  "makes the cluster's clock of it",
	"cluster/peer_handler.go PeerStatus":              "tells it to peers, which compare it",
	"cluster/peer_status.go localStatus":              "tells it to peers, which compare it",
	"internal/auth/guard/guard.go now":                "a default: a server passes the cluster's clock",
	"internal/server/clock.go clusterTime":            "a default until the node is open",
	"internal/webhook/config.go now":                  "a default: a server passes the cluster's clock",
	"internal/server/tls.go openPeerTLS":              "nodes need their certificates before they can compare clocks",
	"internal/server/tracing/tracing.go entries":      "spans have the time of their machine",
	"internal/node/diskspace/watch.go handAway":       "a stopwatch for the pause after a failed transfer",
	"internal/node/diskspace/watch.go rooms":          "a stopwatch for the pause after a failed transfer",
	"cluster/internal/links/step_down.go round":       "a stopwatch for the pause after a failed transfer",
	"cluster/internal/placer/placer.go Round":         "a stopwatch for the pause after a failed transfer",
	"cluster/internal/placer/report.go Plan":          "a stopwatch for the pause after a failed transfer",
	"internal/node/timers/timers.go ProposeDue":       "a stopwatch for the pause between two batches of prunes",
	"cluster/trouble.go Trouble":                      "a stopwatch for groups without a leader",
	"cluster/catalog_lease.go AwaitFirst":             "a stopwatch for the wait after a start",
	"internal/node/diskstate/checkpoint.go AwaitRoom": "a stopwatch for a metric",
	"transport/raft_beats.go add":                     "aligns wake-ups, which needs no exact clock",
	"transport/api.go withDefaults":                   "a stopwatch for metrics",
	"transport/peer_net.go NewPeerNet":                "a stopwatch for log lines and probes",
}

// stopwatchCalls are the functions and methods that may get a reading of the machine's clock.
var stopwatchCalls = []string{"Since", "Sub", "Before", "After", "SetDeadline", "SetReadDeadline", "SetWriteDeadline"}

// TestNodesTellTheTimeByTheClustersClock keeps one wrong clock from deleting or judging anything. A node may measure how long
// something takes with package time. What time it is, it must ask Node.Now or its clock.Clock.
func TestNodesTellTheTimeByTheClustersClock(t *testing.T) {
	used := map[string]bool{}
	for _, p := range list(t) {
		name := short(p.ImportPath)
		if !slices.ContainsFunc(serving, func(s string) bool { return covers(s, name) }) {
			continue
		}
		for _, file := range p.GoFiles {
			fset := token.NewFileSet()
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, file), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, decl := range f.Decls {
				where := name + "/" + file
				if fn, ok := decl.(*ast.FuncDecl); ok {
					where += " " + fn.Name.Name
				}
				how := tellsTheTime(decl, name == "cluster")
				used[where] = used[where] || how != ""
				if how != "" && machineClock[where] == "" {
					t.Errorf("%s %s: use the cluster's clock, or give the reason in machineClock", where, how)
				}
			}
		}
	}
	for where := range machineClock {
		if !used[where] {
			t.Errorf("%s does not tell the time by its machine: take it out of machineClock", where)
		}
	}
}

// tellsTheTime says how a declaration uses the machine's clock for more than a stopwatch, and returns "" if it does not. It goes by
// the syntax, so it does not follow a reading through a field. With hasConfig, cfg.Now is the machine's clock too.
func tellsTheTime(decl ast.Node, hasConfig bool) (how string) {
	readings := map[string]bool{} // the variables that were assigned time.Now()
	isReading := func(e ast.Expr) bool {
		if id, ok := e.(*ast.Ident); ok {
			return readings[id.Name]
		}
		call, ok := e.(*ast.CallExpr)
		return ok && dotted(call.Fun) == "time.Now"
	}
	called := map[ast.Expr]bool{}
	reads, hasStoredTime := false, false
	ast.Inspect(decl, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				if isReading(value) {
					readings[dotted(n.Lhs[i])] = true
				}
			}
		case *ast.KeyValueExpr:
			if dotted(n.Key) == "Now" && isReading(n.Value) {
				how = "passes the machine's time on"
			}
		case *ast.ReturnStmt:
			if slices.ContainsFunc(n.Results, isReading) {
				how = "returns the machine's time"
			}
		case *ast.CallExpr:
			called[n.Fun] = true
			if slices.ContainsFunc(n.Args, isReading) && !slices.Contains(stopwatchCalls, lastName(n.Fun)) {
				how = "passes the machine's time on"
			}
		case *ast.SelectorExpr:
			name := dotted(n)
			switch {
			case name == "time.Now" && !called[n], hasConfig && strings.HasSuffix(name, "cfg.Now"), name == "timestamppb.Now":
				how = "uses the machine's clock"
			case name == "time.Now", name == "time.Since", name == "time.Until":
				reads = true
			case strings.HasPrefix(n.Sel.Name, "Unix"), n.Sel.IsExported() && strings.HasSuffix(n.Sel.Name, "At"), n.Sel.Name == "AsTime":
				hasStoredTime = true
			}
		}
		return true
	})
	if how == "" && reads && hasStoredTime {
		return "has both the machine's time and a stored time"
	}
	return how
}

// dotted returns a name such as n.cfg.Now. Parts that are no names are empty.
func dotted(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return dotted(e.X) + "." + e.Sel.Name
	}
	return ""
}

func lastName(e ast.Expr) string {
	name := dotted(e)
	return name[strings.LastIndex(name, ".")+1:]
}

func TestASecondClockIsFound(t *testing.T) {
	for body, want := range map[string]bool{
		"began := time.Now(); work(); log(time.Since(began))":           false,
		"if time.Now().Before(r.rested) { return }":                     false,
		"find(n.clock.Now(), step.AsTime())":                            false,
		"read(Reader{Now: r.node.cfg.Now})":                             true,
		"read(Reader{Now: time.Now})":                                   true,
		"read(Planner{Now: time.Now()})":                                true,
		"if h.Expired(time.Now()) { return }":                           true,
		"now := time.Now(); prune(now)":                                 true,
		"if time.Since(in.GetUpdatedAt().AsTime()) > limit { prune() }": true,
		"if time.Since(in.UpdatedAt) > limit { prune() }":               true,
		"cutoff = time.Now().Add(-limit).UnixNano()":                    true,
		"return time.Now()":                                             true,
		"resp.Time = timestamppb.Now()":                                 true,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p; func f() { "+body+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if how := tellsTheTime(f.Decls[0], true); (how != "") != want {
			t.Errorf("%s: found %q", body, how)
		}
	}
}
