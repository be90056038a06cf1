package drill

import (
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
)

// agent breaks one process: a node of Spex, or a service of the user.
type agent struct {
	flags   *agentFlags
	token   string
	command []string
	say     func(format string, args ...any)

	mu sync.Mutex // guards the fields below, and is held during each action
	// child is the process that runs command.
	child *process
	// now is the fault under way, or "". limit is the timer that undoes it, and nil without a fault.
	now   drill.FaultKind
	limit *time.Timer
	// undone is the fault that the timer limit has undone, as long as the agent has not reported this to
	// a drill.
	undone drill.FaultKind
	// hit is the process that the latest fault hit, and zero if the agent does not know its process.
	// proof is what the agent saw of that process, or "".
	hit   seenProcess
	proof string
	// first is the process that had the id of --pid when the agent started, if there was one.
	first seenProcess
	// again is the time between two attempts of the timer limit to undo a fault.
	again time.Duration
	// patience is how long a process may take to end, stop or continue, startPatience how long to
	// start.
	patience, startPatience time.Duration
}

func newAgent(f *agentFlags, token string, command []string) (*agent, error) {
	g := &agent{flags: f, token: token, command: command, say: func(string, ...any) {}, again: agentAgain, patience: endPatience, startPatience: startPatience}
	ways := 0
	for _, given := range []bool{len(command) > 0, f.pid != 0, f.pidFile != "", f.pidCommand != ""} {
		if given {
			ways++
		}
	}
	if ways > 1 {
		return nil, cli.Usagef("--pid, --pid-file, --pid-command and a command after -- are different ways to name the process: use one")
	}
	if f.pid < 0 || f.pid == 1 {
		return nil, cli.Usagef("--pid %d: give the process id of the node or service, a number above 1", f.pid)
	}
	if len(g.kinds()) == 0 {
		return nil, cli.Usagef("the agent cannot make any fault with these flags: give the command of the node or service after --, or --pid-file with --start-command, or a pair such as --pause-command and --resume-command")
	}
	if f.pid != 0 {
		g.first, _ = lookup(f.pid) // the agent reports a missing process when a drill asks for a fault
	}
	if len(command) > 0 {
		var err error
		if g.child, err = startProcess(command[0], command[1:], ""); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// kinds returns the faults that the agent can make and undo.
func (g *agent) kinds() []drill.FaultKind {
	has := func(verb string) bool { return *g.flags.commands[verb] != "" }
	child := len(g.command) > 0
	// After a kill the process is started again with another id, so --pid is not enough for kills.
	followed := child || g.flags.followed()
	kills := (followed || has("kill")) && (child || has("start"))
	signals := followed || g.flags.pid != 0 && !kills
	var list []drill.FaultKind
	if kills {
		list = append(list, drill.Kill)
	}
	if (signals || has("pause")) && (signals || has("resume")) {
		list = append(list, drill.Pause)
	}
	if has("isolate") && has("connect") {
		list = append(list, drill.Isolate)
	}
	return list
}

// agentRequest and agentAnswer are the messages between a drill and an agent.
type agentRequest struct {
	Fault drill.FaultKind `json:"fault"`
}

type agentAnswer struct {
	// Faults are the faults that the agent can make, Now is the fault under way, and Limit is the time
	// after which the agent undoes a fault on its own.
	Faults []drill.FaultKind `json:"faults"`
	Now    drill.FaultKind   `json:"now,omitempty"`
	Limit  time.Duration     `json:"limit_ns"`
	Error  string            `json:"error,omitempty"`
	// Sees reports whether the agent knows which process it breaks, and can prove its faults. Process
	// describes this process, and Server reports whether it is a Spex server. Trouble is why there is no
	// process that the agent may break.
	Sees    bool   `json:"sees"`
	Process string `json:"process,omitempty"`
	Server  bool   `json:"server,omitempty"`
	Trouble string `json:"trouble,omitempty"`
	// Proof is what the agent saw of the process since the latest fault began.
	Proof string `json:"proof,omitempty"`
}

// handler serves GET /v1/agent, POST /v1/break and POST /v1/mend.
func (g *agent) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/agent", func(w http.ResponseWriter, _ *http.Request) { g.writeAnswer(w, true, nil) })
	mux.HandleFunc("POST /v1/break", func(w http.ResponseWriter, r *http.Request) { g.serve(w, r, g.beginFault) })
	mux.HandleFunc("POST /v1/mend", func(w http.ResponseWriter, r *http.Request) { g.serve(w, r, g.mend) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		if !ok || subtle.ConstantTimeCompare([]byte(token), []byte(g.token)) != 1 {
			http.Error(w, "the token is missing or wrong", http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func (g *agent) serve(w http.ResponseWriter, r *http.Request, do func(drill.FaultKind) error) {
	var req agentRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxAgentBody)).Decode(&req); err != nil {
		http.Error(w, "not a request for an agent: "+err.Error(), http.StatusBadRequest)
		return
	}
	g.writeAnswer(w, false, do(req.Fault))
}

// writeAnswer writes the state of the agent. If look is set, the answer also has the process that the
// agent would break.
func (g *agent) writeAnswer(w http.ResponseWriter, look bool, err error) {
	g.mu.Lock()
	a := agentAnswer{Faults: g.kinds(), Now: g.now, Limit: g.flags.limit, Sees: g.sees(), Proof: g.proof}
	if look && a.Sees && g.now == "" {
		if p, err := g.findProcess(); err != nil {
			a.Trouble = err.Error()
		} else {
			a.Process, a.Server = p.String(), p.isServer()
		}
	}
	g.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		a.Error = err.Error()
		w.WriteHeader(http.StatusConflict)
	}
	_ = json.NewEncoder(w).Encode(a)
}

// beginFault makes a fault. There is at most one at a time.
func (g *agent) beginFault(kind drill.FaultKind) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.now != "" {
		return fmt.Errorf("the fault %s is under way: undo it first", g.now)
	}
	g.hit, g.proof, g.undone = seenProcess{}, "", ""
	if !slices.Contains(g.kinds(), kind) {
		return fmt.Errorf("this agent cannot %s its process; it can: %s", kind, strings.Join(faultNames(g.kinds()), ", "))
	}
	if kind != drill.Isolate && g.sees() {
		var err error
		if g.hit, err = g.findProcess(); err != nil {
			if g.child != nil && kind == drill.Kill {
				g.now = kind // mend, or the timer of --limit, starts the child again
				g.limitLocked()
			}
			return fmt.Errorf("nothing was done: %w", err)
		}
	}
	g.say("%s", kind)
	// The agent also undoes a fault that failed half way.
	g.now = kind
	defer g.limitLocked()
	return g.makeFault(kind)
}

// limitLocked starts the timer that undoes the fault under way after --limit. If the timer cannot undo the
// fault, it tries again until it succeeds.
func (g *agent) limitLocked() {
	var t *time.Timer
	t = time.AfterFunc(g.flags.limit, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.limit != t {
			return // mend undid the fault while this goroutine waited for the lock
		}
		kind := g.now
		g.say("no drill has undone %s for %s", kind, g.flags.limit)
		if err := g.mendLocked(); err != nil {
			g.say("%v; next try in %s", err, g.again)
			t.Reset(g.again)
			return
		}
		g.undone = kind
	})
	g.limit = t
}

// mend undoes a fault. If the agent has already undone this fault after --limit, the first call of mend
// returns an error. Otherwise mend does nothing for a fault that is not under way.
func (g *agent) mend(kind drill.FaultKind) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case kind == "":
		return nil
	case g.undone == kind:
		g.undone = ""
		return fmt.Errorf("the agent has undone the fault after its --limit of %s, before the drill asked for that", g.flags.limit)
	case g.now != kind:
		return nil
	}
	return g.mendLocked()
}

// mendLocked undoes the fault under way.
func (g *agent) mendLocked() error {
	g.say("undo %s", g.now)
	if err := g.undoFault(g.now); err != nil {
		return err // the fault is still under way, and another attempt may undo it
	}
	g.limit.Stop()
	g.now, g.limit = "", nil
	return nil
}

// close undoes the fault under way, and ends the child.
func (g *agent) close() error {
	g.mu.Lock()
	kind, child := g.now, g.child
	g.startPatience = g.patience // a person is waiting for the agent to end, so the shorter limit applies
	g.mu.Unlock()
	var err error
	if kind != drill.Kill || child == nil {
		err = g.mend(kind)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.limit != nil {
		g.limit.Stop()
		g.limit = nil
	}
	if g.child == nil || !g.child.running() {
		return err
	}
	// Like a service manager, the agent interrupts the child, and kills it if it does not end in time.
	if e := g.child.interrupt(); e != nil {
		return errors.Join(err, g.child.kill())
	}
	select {
	case <-g.child.done:
		return err
	case <-time.After(cli.StopPatience):
		return errors.Join(err, g.child.kill())
	}
}
