package drill

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
)

// agents breaks nodes and services through the agents on their machines.
type agents struct {
	urls            map[string]string
	names, services []string
	token           string
	http            *http.Client
	// proofs are what the agents saw of the latest fault of each target.
	proofs map[string]string
}

// newAgents asks every agent what it can do, before anything is broken. If no node has the name of an
// agent, the agent is for a service.
func newAgents(ctx context.Context, a *cli.App, f *drillFlags, nodes []string) (*agents, error) {
	token, err := drillToken(a, f.tokenFile)
	if err != nil {
		return nil, err
	}
	b := &agents{urls: map[string]string{}, token: token, proofs: map[string]string{}, http: &http.Client{Timeout: commandTime + startPatience + 10*time.Second}}
	for _, entry := range f.agents {
		name, at, ok := strings.Cut(entry, "=")
		u, err := url.Parse(at)
		if !ok || name == "" || err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return nil, cli.Usagef("--agent %q: write NAME=http://HOST:PORT", entry)
		}
		if b.urls[name] != "" {
			return nil, cli.Usagef("--agent: %s is given twice", name)
		}
		b.urls[name] = strings.TrimSuffix(at, "/")
		answer, err := b.call(ctx, name, http.MethodGet, "/v1/agent", nil)
		if err != nil {
			return nil, err
		}
		if err := f.checkAgent(name, answer); err != nil {
			return nil, err
		}
		if slices.Contains(nodes, name) {
			b.names = append(b.names, name)
			continue
		}
		if err := checkService(name, answer, nodes); err != nil {
			return nil, err
		}
		b.services = append(b.services, name)
		process := "process " + answer.Process
		if !answer.Sees {
			process = "no process is known, and Spex cannot verify its faults"
		}
		a.Notef("drill: %s is no node of the cluster, so the drill breaks it as a service of yours: %s", name, process)
	}
	return b, nil
}

// checkAgent returns an error if an agent cannot do what the flags ask for.
func (f *drillFlags) checkAgent(name string, answer agentAnswer) error {
	if f.hold >= answer.Limit {
		return cli.Usagef("--hold %s: the agent of %s undoes a fault on its own after %s. Give the agent a longer --limit, or use a shorter --hold", f.hold, name, answer.Limit)
	}
	for _, k := range f.faults {
		if !slices.Contains(answer.Faults, drill.FaultKind(k)) {
			return cli.Usagef("the agent of %s cannot %s its process; it can: %s. Start the agent with the flags for this fault, or choose other --faults", name, k, strings.Join(faultNames(answer.Faults), ", "))
		}
	}
	if answer.Now != "" {
		return fmt.Errorf("nothing was broken: the agent of %s has the fault %s of another drill under way: wait until that fault is undone, or read the output of the agent", name, answer.Now)
	}
	if answer.Trouble != "" {
		return fmt.Errorf("nothing was broken: the agent of %s cannot break its process: %s", name, answer.Trouble)
	}
	return nil
}

// checkService returns an error if the agent of a supposed service breaks a Spex server.
func checkService(name string, answer agentAnswer, nodes []string) error {
	if answer.Server {
		return cli.Usagef("--agent %s: the agent is for a Spex server, process %s, but the cluster has no node %q: give the name of that server's node, one of %s", name, answer.Process, name, strings.Join(nodes, ", "))
	}
	return nil
}

// Nodes implements drill.Breaker.
func (b *agents) Nodes() []string { return b.names }

// Services implements drill.ServiceBreaker.
func (b *agents) Services() []string { return b.services }

// Proof implements drill.Prover.
func (b *agents) Proof(target string) string { return b.proofs[target] }

// Break implements drill.Breaker.
func (b *agents) Break(ctx context.Context, node string, kind drill.FaultKind) error {
	delete(b.proofs, node)
	return b.ask(ctx, node, "/v1/break", kind)
}

// Mend implements drill.Breaker.
func (b *agents) Mend(ctx context.Context, node string, kind drill.FaultKind) error {
	return b.ask(ctx, node, "/v1/mend", kind)
}

// ask sends a request to an agent, and stores the proof that the answer contains.
func (b *agents) ask(ctx context.Context, node, path string, kind drill.FaultKind) error {
	a, err := b.call(ctx, node, http.MethodPost, path, &agentRequest{Fault: kind})
	if err == nil {
		b.proofs[node] = a.Proof
	}
	return err
}

func (b *agents) call(ctx context.Context, node, method, path string, body *agentRequest) (agentAnswer, error) {
	var a agentAnswer
	fail := func(err error) (agentAnswer, error) { return a, fmt.Errorf("the agent of %s: %w", node, err) }
	data, err := json.Marshal(body)
	if err != nil {
		return fail(err)
	}
	req, err := http.NewRequestWithContext(ctx, method, b.urls[node]+path, bytes.NewReader(data))
	if err != nil {
		return fail(err)
	}
	req.Header.Set("Authorization", "Bearer "+b.token)
	resp, err := b.http.Do(req)
	if err != nil {
		return fail(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAgentBody))
	if err != nil {
		return fail(err)
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusConflict {
		return fail(fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(text))))
	}
	if err := json.Unmarshal(text, &a); err != nil {
		return fail(fmt.Errorf("it does not answer like an agent: %w", err))
	}
	if a.Error != "" {
		return fail(fmt.Errorf("%s", a.Error))
	}
	return a, nil
}
