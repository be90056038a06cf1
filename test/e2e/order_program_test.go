//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// replicaProgram is the environment variable that makes the test binary one replica of a shop. Its value is a replicaSettings as JSON.
const replicaProgram = "SPEX_E2E_REPLICA"

type replicaSettings struct {
	Addresses []string
	Dir       string
}

// An errand is what a replica does and reports. Without an action it begins a sale. Without an id it waits until its steps are safe:
// on its disk, or with Flush in Spex.
type errand struct {
	ID, Action, State string
	Data              map[string]string
	// At is the event time, if that is not the time of the call.
	At    time.Time
	Flush bool
}

// runReplica is the main function of a replica. It reads an errand from each line, and responds with a line that has the error, if any.
func runReplica(text string) int {
	var settings replicaSettings
	if err := json.Unmarshal([]byte(text), &settings); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	ctx := context.Background()
	c, err := client.Dial(ctx, client.Options{Addresses: settings.Addresses, Async: client.Async{Dir: settings.Dir}})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer c.Close()
	for in := json.NewDecoder(os.Stdin); ; {
		var d errand
		if in.Decode(&d) != nil {
			return 0 // the test has ended
		}
		if err := d.report(ctx, c); err != nil {
			fmt.Print(strings.ReplaceAll(err.Error(), "\n", " "))
		}
		fmt.Println()
	}
}

func (d errand) report(ctx context.Context, c *client.Client) error {
	forStep, forInit := []client.StepOption{client.WithData(d.Data)}, []client.InitOption{}
	if !d.At.IsZero() {
		forStep, forInit = append(forStep, client.WithEventTime(d.At)), append(forInit, client.WithEventTime(d.At))
	}
	switch {
	case d.Action != "":
		return c.TransitionAsync(ctx, d.ID, d.Action, d.State, forStep...)
	case d.ID != "":
		return c.InitAsync(ctx, "sale", d.ID, forInit...)
	case d.Flush:
		ctx, cancel := context.WithTimeout(ctx, shopPatience)
		defer cancel()
		if err := c.Flush(ctx); err != nil {
			return err
		}
	}
	for s := c.AsyncStats(); s.OnDisk < s.Waiting; s = c.AsyncStats() {
		wait(shopTick / 10)
	}
	if s := c.AsyncStats(); s.Failed+s.Full > 0 {
		return fmt.Errorf("steps are lost: %+v", s)
	}
	return nil
}

// A replica is a process of the shop, with the directory of its waiting steps.
type replica struct {
	t        *testing.T
	settings replicaSettings
	// program is nil while the replica is down.
	program *program
}

func (r *replica) start() {
	r.t.Helper()
	r.program = startSelf(r.t, replicaProgram, r.settings)
	r.do(errand{})
}

// kill ends the process without warning, once its waiting steps are on its disk.
func (r *replica) kill() {
	r.t.Helper()
	r.do(errand{})
	r.program.kill()
	r.program = nil
}

func (r *replica) do(d errand) {
	r.t.Helper()
	if err := json.NewEncoder(r.program.in).Encode(d); err != nil {
		r.t.Fatal(err)
	}
	if line, err := r.program.out.ReadString('\n'); err != nil || line != "\n" {
		r.t.Fatalf("the replica in %s fails at %+v: %s %v", r.settings.Dir, d, line, err)
	}
}
