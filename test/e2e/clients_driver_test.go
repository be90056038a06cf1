//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/wire/protocol"
)

// driverProgram is the variable that makes this program the driver of the Go client.
const driverProgram = "SPEX_E2E_DRIVER"

// clientCall is a line for a driver, which answers with a string in JSON.
type clientCall struct {
	Call string `json:"call"`
	ID   any    `json:"id"`
	// Name is the specification, the action, or the request id for "baggage".
	Name      string            `json:"name"`
	RequestID string            `json:"requestId,omitempty"`
	Adopt     string            `json:"adopt,omitempty"`
	Time      time.Time         `json:"time,omitzero"`
	Data      map[string]any    `json:"data,omitempty"`
	Meta      map[string]string `json:"meta,omitempty"`
	After     []string          `json:"after,omitempty"`
	Headers   map[string]string `json:"headers,omitempty"`
}

// clientDriver is a process with a client, which makes the calls that it reads.
type clientDriver struct {
	t       *testing.T
	cmd     *exec.Cmd
	calls   io.WriteCloser
	answers *json.Decoder
}

func startDriver(t *testing.T, command, env []string) *clientDriver {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = t.Output()
	calls, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	answers, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	d := &clientDriver{t, cmd, calls, json.NewDecoder(answers)}
	t.Cleanup(d.kill)
	return d
}

func (d *clientDriver) send(call clientCall) (answer string) {
	d.t.Helper()
	if err := json.NewEncoder(d.calls).Encode(call); err != nil {
		d.t.Fatal(err)
	}
	if err := d.answers.Decode(&answer); err != nil {
		d.t.Fatalf("%+v: %v", call, err)
	}
	return answer
}

func (d *clientDriver) do(call string, id any, name string) string {
	d.t.Helper()
	return d.send(clientCall{Call: call, ID: id, Name: name})
}

func (d *clientDriver) flush() {
	d.t.Helper()
	if answer := d.do("flush", "", ""); answer != "ok" {
		d.t.Fatalf("flush: %s", answer)
	}
}

func (d *clientDriver) kill() {
	_ = d.cmd.Process.Kill()
	_ = d.cmd.Wait()
}

func (d *clientDriver) exit() {
	d.t.Helper()
	_ = d.calls.Close()
	if err := d.cmd.Wait(); err != nil {
		d.t.Fatal(err)
	}
}

// runDriver is the driver of the Go client.
func runDriver() int {
	options := client.Options{
		Addresses: strings.Split(os.Getenv("SPEX_ADDR"), ","), Namespace: os.Getenv("SPEX_NAMESPACE"), Timeout: time.Minute,
		Async: client.Async{Dir: os.Getenv("SPEX_QUEUE_DIR"), BeginWait: time.Minute},
	}
	if ca := os.Getenv("SPEX_CA"); ca != "" {
		options.TLSFiles = &client.TLSFiles{CA: ca}
	}
	c, err := client.Dial(context.Background(), options)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer c.Close()
	for calls := json.NewDecoder(os.Stdin); ; {
		var call clientCall
		if calls.Decode(&call) != nil {
			_, _ = obeyCall(c, clientCall{Call: "flush"}) // Go has no hook for the exit
			return 0
		}
		answer, err := obeyCall(c, call)
		if err != nil {
			answer = "error: " + err.Error()
		}
		_ = json.NewEncoder(os.Stdout).Encode(answer)
	}
}

func obeyCall(c *client.Client, call clientCall) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if call.Headers != nil {
		ctx = client.Extract(ctx, client.MapCarrier(call.Headers))
	}
	id := fmt.Sprint(call.ID)
	data := map[string]string{}
	for name, value := range call.Data {
		data[name] = fmt.Sprint(value)
	}
	options := []client.StepOption{client.WithData(data), client.WithTraceID(protocol.TraceOfParent(call.Headers["traceparent"]))}
	if call.RequestID != "" {
		options = append(options, client.WithRequestID(call.RequestID))
	}
	if call.Adopt != "" {
		options = append(options, client.WithAdopt(call.Adopt))
	}
	if !call.Time.IsZero() {
		options = append(options, client.WithEventTime(call.Time))
	}
	switch call.Call {
	case "begin":
		return "", c.InitAsync(ctx, call.Name, id)
	case "step":
		return "", c.TransitionAsync(ctx, id, call.Name, "", options...)
	case "check":
		resp, err := c.Transition(ctx, id, call.Name, "", options...)
		if deviation, ok := errors.AsType[*client.DeviationError](err); ok {
			return deviation.Response.GetConformance(), nil
		}
		return resp.GetConformance(), err
	}
	return "ok", c.Flush(ctx)
}
