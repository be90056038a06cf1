package suite

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/spexio/spex/internal/wire/protocol"
)

// othersFile lies in QueueDir. A client with a directory of its own appends a line with the path.
const othersFile = "directories"

// prepareQueue invites the clients to name their directories.
func (n Node) prepareQueue() error {
	if err := os.MkdirAll(n.QueueDir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(n.QueueDir, othersFile), nil, 0o600)
}

// queuedFiles returns the paths of the files in all directories of the clients, the oldest first.
func (n Node) queuedFiles() (files []string, err error) {
	others, err := os.ReadFile(filepath.Join(n.QueueDir, othersFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	dirs := append(strings.FieldsFunc(string(others), func(c rune) bool { return c == '\n' }), n.QueueDir)
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		names, err := fs.Glob(os.DirFS(dir), "*")
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			files = append(files, filepath.Join(dir, name))
		}
	}
	slices.SortStableFunc(files, func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) })
	return files, nil
}

// sendQueued sends the files that clients have left. Many test runners end their workers without the handlers for exit, and the last
// steps would be missing without a trace. It deletes the files, which would otherwise count in the next run. sdk/README.md describes them.
func (n Node) sendQueued(ctx context.Context) error {
	files, err := n.queuedFiles()
	if err != nil {
		return err
	}
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	if n.TLS != nil {
		authority, err := os.ReadFile(n.TLS.CA)
		if err != nil {
			return err
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(authority)
	}
	web := &http.Client{Transport: transport, Timeout: patience}
	for _, file := range files {
		requestOf := requestsByExtension[filepath.Ext(file)]
		if requestOf == nil {
			continue
		}
		lines, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) { // a client that still runs has sent it
			continue
		}
		if err != nil {
			return err
		}
		if err := n.post(ctx, web, processOf(filepath.Base(file)), requestOf(lines)); err != nil {
			return err
		}
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

var requestsByExtension = map[string]func(lines []byte) []byte{".steps": batchOf, ".missing": missingOf}

// processOf returns the process that has written a file.
func processOf(file string) string {
	const digits = 8
	stem := strings.TrimSuffix(file, filepath.Ext(file))
	return stem[max(0, len(stem)-digits):]
}

// missingOf returns the request for the names of dropped steps.
func missingOf(lines []byte) []byte {
	steps := map[string][]map[string]string{}
	for line := range bytes.Lines(lines) {
		var name map[string]string
		if json.Unmarshal(line, &name) != nil { // its call has not returned
			continue
		}
		namespace := name["namespace"]
		delete(name, "namespace")
		steps[namespace] = append(steps[namespace], name)
	}
	var dropped []any
	for namespace, names := range steps {
		dropped = append(dropped, map[string]any{"namespace": namespace, "steps": names})
	}
	request, _ := json.Marshal(map[string]any{"dropped": dropped}) // it has only texts
	return request
}

// batchOf returns the request for the lines of a file with steps.
func batchOf(lines []byte) []byte {
	var steps [][]byte
	var dropped []byte
	for line := range bytes.Lines(lines) {
		switch {
		case !bytes.HasSuffix(line, []byte("\n")): // its call has not returned
		case gjson.GetBytes(line, "run").Exists():
			dropped = line // the last count includes the earlier ones
		default:
			steps = append(steps, line)
		}
	}
	return fmt.Appendf(nil, `{"brief":true,"transitions":[%s],"dropped":[%s]}`, bytes.Join(steps, []byte(",")), dropped)
}

// post sends a batch. The list of deviations shows the steps that are refused.
func (n Node) post(ctx context.Context, web *http.Client, process string, batch []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.URL+"/v1/transitions:batch", bytes.NewReader(batch))
	if err != nil {
		return err
	}
	req.Header.Set(protocol.ProcessHeader, process)
	resp, err := web.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}
