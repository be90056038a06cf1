//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
)

// BenchmarkStepOverHTTP measures the processor time of the servers for a step of the Go client, and for the same step in the batches
// that the other clients send. Each sale begins, is paid, packed twice and shipped.
func BenchmarkStepOverHTTP(b *testing.B) {
	const batchSize = 500
	actions := []string{"", "pay", "pack", "pack", "ship"}
	data := map[string]string{"amount": "12.50"}
	for _, nodes := range []string{"1", "3"} {
		for _, way := range []string{"go", "http"} {
			b.Run("nodes="+nodes+"/"+way, func(b *testing.B) {
				must := func(err error) {
					if err != nil {
						b.Fatal(err)
					}
				}
				ctx := b.Context()
				dev := exec.CommandContext(ctx, binary, "dev", "-o", "json", "--nodes", nodes, "--listen", "127.0.0.1:0")
				out, err := dev.StdoutPipe()
				must(err)
				must(dev.Start())
				var node struct{ Addr, URL string }
				must(json.NewDecoder(out).Decode(&node))
				c, err := client.Dial(ctx, client.Options{Addresses: []string{node.Addr}})
				must(err)
				_, err = c.ApplyYAML(ctx, "sale.yaml", []byte(clientSale))
				must(err)
				var batch []map[string]any
				for i := range b.N {
					round := i / batchSize
					id := fmt.Sprintf("sale-%d-%d", round/len(actions), i%batchSize)
					action := actions[round%len(actions)]
					step := map[string]any{"namespace": "default", "id": id, "request_id": uuid.Must(uuid.NewV7()), "event_time": time.Now()}
					switch {
					case way == "go" && action == "":
						must(c.InitAsync(ctx, "sale", id))
					case way == "go":
						must(c.TransitionAsync(ctx, id, action, "", client.WithData(data)))
					case action == "":
						step["spec"] = "sale"
						step["begins"] = true
						batch = append(batch, step)
					default:
						step["action"] = action
						step["data"] = data
						step["after"] = []string{client.Begin}
						batch = append(batch, step)
					}
					if len(batch) == batchSize || i == b.N-1 {
						must(postBriefBatch(node.URL, batch))
						batch = nil
					}
				}
				must(c.Flush(ctx))
				must(c.Close())
				must(dev.Process.Signal(os.Interrupt))
				must(dev.Wait())
				used := dev.ProcessState.UserTime() + dev.ProcessState.SystemTime()
				b.ReportMetric(float64(used.Microseconds())/float64(b.N), "server-µs/step")
			})
		}
	}
}

// postBriefBatch returns an error unless all steps are ok.
func postBriefBatch(url string, steps []map[string]any) error {
	body, err := json.Marshal(map[string]any{"brief": true, "transitions": steps})
	if err != nil {
		return err
	}
	resp, err := http.Post(url+"/v1/transitions:batch", "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	if bytes.Contains(body, []byte(`"message"`)) || bytes.Contains(body, []byte(`"response"`)) {
		return fmt.Errorf("not all steps are ok: %.500s", body)
	}
	return err
}
