package golden

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/testkit/launch"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestMake writes the directory of a release, or of several that use the same data one after another; see the
// documentation of the package.
func TestMake(t *testing.T) {
	programs := os.Getenv("SPEX_GOLDEN")
	if programs == "" {
		t.Skip("nothing to test: SPEX_GOLDEN names no program")
	}
	var names []string
	work := t.TempDir()
	data, saved := filepath.Join(work, "data"), filepath.Join(work, "backup")
	last := seen{Answers: map[string]any{}}
	todo := story()
	for part := range strings.SplitSeq(programs, ",") {
		name, program, _ := strings.Cut(part, "=")
		names = append(names, name)
		client, address, kill := run(t, program, data)
		if len(names) == 1 {
			if last.Level = levelOf(t, client); last.Level >= lookupLevel {
				todo = append(lookupStory(), todo...)
			}
			if last.Level >= rulesLevel {
				todo = append(rulesStory(), todo...)
			}
			if last.Level >= doubtsLevel {
				todo = append(doubtsStory(), todo...)
			}
			if last.Level >= piecesLevel {
				todo = append(piecesStory(), todo...)
			}
			if last.Level >= claimsLevel {
				outlastAcceptance(t, address)
				todo = append(claimsStory(), todo...)
			}
			if last.Level >= erasureLevel {
				todo = append(erasureStory(), todo...)
			}
		}
		for _, c := range todo {
			perform(t, address, c)
		}
		if len(names) == 1 && last.Level >= splitLevel {
			split(t, client)
		}
		todo = []call{{"POST", "/v1/namespaces/default/instances", fmt.Sprintf(`{"spec": "order", "id": "after %s"}`, name)}}
		// The repeated requests go first here, so that the other answers describe the data as it is stored.
		for _, c := range slices.Backward(questions(last.Level)) {
			_, answer, err := ask(address, c)
			if err != nil {
				t.Fatal(err)
			}
			last.Answers[c.method+" "+c.path] = answer
		}
		last.At = time.Now().UTC()
		// The first releases cannot take backups.
		if out, err := exec.Command(program, "backup", "create", saved, "--addr", client).CombinedOutput(); err != nil && !strings.Contains(string(out), "unknown") {
			t.Fatalf("%v\n%s", err, out)
		}
		kill()
	}
	dir := strings.Join(names, "-")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	text, err := json.MarshalIndent(last, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "seen.json"), append(text, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
	pack(t, data, filepath.Join(dir, "data.tar.gz"))
	if _, err := os.Stat(saved); err == nil {
		pack(t, saved, filepath.Join(dir, "backup.tar.gz"))
	}
}

// split adds a third shard to the two that the server began with.
func split(t *testing.T, address string) {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.SetShards(t.Context(), 3, false); err != nil {
		t.Fatal(err)
	}
	if err := c.AwaitShards(t.Context(), func(*spexv1.ShardLayout) {}); err != nil {
		t.Fatal(err)
	}
}

// levelOf returns the highest feature level that a server supports.
func levelOf(t *testing.T, address string) int {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	version, err := c.Version(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return int(version.GetFeatureLevel())
}

// run starts a server on the data, and returns its addresses for clients and for HTTP when it is ready.
func run(t *testing.T, program, data string) (client, address string, kill func()) {
	t.Helper()
	addrs, err := drillkit.FreeAddresses(4)
	if err != nil {
		t.Fatal(err)
	}
	client, address = addrs[0], addrs[3]
	args := []string{"server", "--name", "n1", "--expect", "1", "--shards", "2", "--replicas", "1", "--data-dir", data,
		"--listen", client, "--peer-listen", addrs[1], "--gossip", addrs[2], "--http-listen", address}
	cmd := exec.Command(program, args...)
	cmd.Stderr = os.Stderr
	server := launch.StartFor(t, cmd, launch.Options{})
	if err := server.Await(t.Context(), time.Minute, launch.Readyz(address)); err != nil {
		t.Fatalf("%s: %v", program, err)
	}
	return client, address, server.Kill
}

func pack(t *testing.T, dir, file string) {
	t.Helper()
	f, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	packed, _ := gzip.NewWriterLevel(f, gzip.BestCompression) // the level is valid
	archive := tar.NewWriter(packed)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() == "reserve" { // only zeros, which a server makes again
			return err
		}
		name, err := filepath.Rel(filepath.Dir(dir), path)
		if err != nil {
			return err
		}
		h := &tar.Header{Name: filepath.ToSlash(name), Mode: 0o600, Typeflag: tar.TypeReg}
		if d.IsDir() {
			h.Mode, h.Typeflag = 0o700, tar.TypeDir
			return archive.WriteHeader(h)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		h.Size = int64(len(data))
		if err := archive.WriteHeader(h); err != nil {
			return err
		}
		_, err = archive.Write(data)
		return err
	})
	for _, end := range []func() error{archive.Close, packed.Close, f.Close} {
		if e := end(); err == nil {
			err = e
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}
