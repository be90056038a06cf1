package drill

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/drill/drillkit"
)

// drillCluster is a cluster of processes of this program, on loopback. It has TLS and tokens, as in production.
type drillCluster struct {
	a     *cli.App
	dir   string
	nodes []*drillProcess

	secrets *drillkit.Secrets
	tokens  drillkit.Tokens
	// revoked is nil until the nodes serve.
	revoked *drillkit.RevokedCaller
}

// drillProcess is one node of a drillCluster.
type drillProcess struct {
	name, client string
	args         []string
	log          string
	proc         *process
}

// process is a child process of this program. The drill breaks such processes. Only one
// goroutine may call the methods of a process.
type process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has ended
}

// startProcess runs a command in the background. Its output goes to the file log, or to the output of
// this program if log is empty.
func startProcess(name string, args []string, log string) (*process, error) {
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if log != "" {
		out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, err
		}
		defer out.Close()
		cmd.Stdout, cmd.Stderr = out, out
	}
	ownGroup(cmd)
	dieWithParent(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		_ = cmd.Wait()
	}()
	return p, nil
}

func (p *process) running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// kill ends the process at once, even if it is paused.
func (p *process) kill() error {
	if !p.running() {
		return nil
	}
	if err := p.end(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	<-p.done
	return nil
}

// startDrillCluster starts the processes and waits until they serve clients.
func startDrillCluster(ctx context.Context, a *cli.App, f *drillFlags) (_ *drillCluster, err error) {
	for _, k := range f.faults {
		if drill.FaultKind(k) == drill.Isolate {
			return nil, cli.Usagef("--dev cannot isolate nodes that share one loopback: use --faults kill,pause, or agents with --isolate-command")
		}
	}
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "spex-drill-")
	if err != nil {
		return nil, err
	}
	d := &drillCluster{a: a, dir: dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.close(true))
		}
	}()
	ports, err := drillkit.FreeAddresses(3 * f.dev)
	if err != nil {
		return nil, err
	}
	host, _, err := net.SplitHostPort(ports[0]) // all addresses have this host
	if err != nil {
		return nil, err
	}
	if d.secrets, err = drillkit.NewSecrets(dir, "drill", host); err != nil {
		return nil, err
	}
	var join []string
	for i := range f.dev {
		join = append(join, ports[3*i+2])
	}
	for i := range f.dev {
		name := fmt.Sprintf("n%d", i+1)
		p := &drillProcess{name: name, client: ports[3*i], log: filepath.Join(dir, name+".log")}
		p.args = []string{
			"server", "--name", name, "--cluster", "drill", "--data-dir", filepath.Join(dir, name), "--listen", p.client,
			"--peer-listen", ports[3*i+1], "--gossip", ports[3*i+2], "--join", strings.Join(join, ","),
			"--expect", fmt.Sprint(f.dev), "--shards", fmt.Sprint(f.shards),
		}
		p.args = append(p.args, d.secrets.Flags()...)
		d.nodes = append(d.nodes, p)
		if p.proc, err = startProcess(program, p.args, p.log); err != nil {
			return nil, err
		}
	}
	a.Notef("drill: %d nodes with %d shards; their data and logs are in %s", f.dev, f.shards, dir)
	ctx, cancel := context.WithTimeout(ctx, f.patience)
	defer cancel()
	for _, p := range d.nodes {
		if err := p.awaitReady(ctx); err != nil {
			return nil, err
		}
	}
	if err := d.admitCallers(ctx); err != nil {
		return nil, err
	}
	return d, nil
}

// awaitReady waits for the line that a server prints when it is ready.
func (p *drillProcess) awaitReady(ctx context.Context) error {
	for {
		if logHas(p.log, "is ready for clients") {
			return nil
		}
		select {
		case <-p.proc.done:
			return fmt.Errorf("node %s has ended: see %s", p.name, p.log)
		case <-ctx.Done():
			return fmt.Errorf("node %s was not ready in time: see %s", p.name, p.log)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func logHas(path, text string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		if strings.Contains(s.Text(), text) {
			return true
		}
	}
	return false
}

func (d *drillCluster) addresses() []string {
	var list []string
	for _, p := range d.nodes {
		list = append(list, p.client)
	}
	return list
}

// Nodes implements drill.Breaker.
func (d *drillCluster) Nodes() []string {
	var list []string
	for _, p := range d.nodes {
		list = append(list, p.name)
	}
	return list
}

func (d *drillCluster) node(name string) *drillProcess {
	for _, p := range d.nodes {
		if p.name == name {
			return p
		}
	}
	return nil
}

// Break implements drill.Breaker.
func (d *drillCluster) Break(_ context.Context, node string, kind drill.FaultKind) error {
	p := d.node(node)
	if kind == drill.Kill {
		return p.proc.kill()
	}
	return p.proc.pause()
}

// Mend implements drill.Breaker.
func (d *drillCluster) Mend(_ context.Context, node string, kind drill.FaultKind) error {
	p := d.node(node)
	if kind == drill.Pause {
		return p.proc.resume()
	}
	if p.proc.running() {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	p.proc, err = startProcess(program, p.args, p.log)
	return err
}

// close ends the processes, and deletes their data and logs unless the drill has failed.
func (d *drillCluster) close(failed bool) error {
	if d.revoked != nil {
		d.revoked.Stop()
	}
	var errs []error
	for _, p := range d.nodes {
		if p.proc != nil {
			errs = append(errs, p.proc.kill())
		}
	}
	if failed {
		d.a.Notef("drill: the cluster is stopped; its data and logs are left in %s", d.dir)
	} else {
		errs = append(errs, os.RemoveAll(d.dir))
	}
	return errors.Join(errs...)
}
