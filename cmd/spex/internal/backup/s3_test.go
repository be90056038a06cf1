package backup

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

var modified = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// appWith returns an App with these variables, and with no files of credentials.
func appWith(t *testing.T, env map[string]string) *cli.App {
	t.Helper()
	t.Setenv("HOME", t.TempDir())
	for _, key := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE"} {
		t.Setenv(key, "")
	}
	return &cli.App{Env: func(key string) string { return env[key] }}
}

func openFake(t *testing.T, env map[string]string) (*fakeS3, *bucket) {
	t.Helper()
	f, url := startFakeS3(t, "backups")
	all := map[string]string{"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}
	maps.Copy(all, env)
	b, err := openBucket(appWith(t, all), "s3://backups/of/spex/", false)
	if err != nil {
		t.Fatal(err)
	}
	return f, b
}

func write(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

func TestBucketKeepsFiles(t *testing.T) {
	f, b := openFake(t, nil)
	large := bytes.Repeat([]byte("0123456789abcdef"), (s3PartBytes+1<<20)/16) // two parts
	for name, data := range map[string][]byte{"x/small": []byte("small"), "x/large": large, "y/other": []byte("other")} {
		if err := b.Write(t.Context(), name, write(data)); err != nil {
			t.Fatal(err)
		}
	}
	files, err := b.List(t.Context(), "x")
	if want := map[string]int64{"x/small": 5, "x/large": int64(len(large))}; err != nil || !maps.Equal(files, want) {
		t.Errorf("the list has %v, %v", files, err)
	}
	if !slices.Equal(f.objects["of/spex/x/small"], []byte("small")) {
		t.Error("the file is not below the prefix")
	}
	r, err := b.Open(t.Context(), "x/large")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, large) {
		t.Errorf("%d bytes came back, %v", len(got), err)
	}
	if err := b.Remove(t.Context(), "x/large"); err != nil {
		t.Error(err)
	}
	if _, err := b.Open(t.Context(), "x/large"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a removed file: %v", err)
	}
}

// TestBucketShowsNoPartOfAFile breaks off an upload.
func TestBucketShowsNoPartOfAFile(t *testing.T) {
	f, b := openFake(t, nil)
	broken := errors.New("the cluster has gone")
	err := b.Write(t.Context(), "x", func(w io.Writer) error {
		_, _ = w.Write(make([]byte, s3PartBytes+1))
		return broken
	})
	if !errors.Is(err, broken) || len(f.objects)+len(f.uploads) != 0 {
		t.Errorf("%v, and the server has %d files and %d uploads", err, len(f.objects), len(f.uploads))
	}
}

func TestBucketRefusesMoreThanItsPartsHold(t *testing.T) {
	_, b := openFake(t, nil)
	b.maxBytes = 10
	if err := b.Write(t.Context(), "x", write(make([]byte, 11))); !errors.Is(err, errTooLarge) {
		t.Errorf("one byte too many: %v", err)
	}
	if files, err := b.List(t.Context(), ""); err != nil || len(files) > 0 {
		t.Errorf("left are %v, %v", files, err)
	}
}

func TestBucketErrorsSayWhatToDo(t *testing.T) {
	f, url := startFakeS3(t, "other")
	for name, c := range map[string]struct {
		target string
		env    map[string]string
		says   string
	}{
		"no credentials": {"s3://backups", map[string]string{"AWS_ACCESS_KEY_ID": ""}, "AWS_ACCESS_KEY_ID"},
		"no bucket":      {"s3:///x", nil, "names no bucket"},
		"no such bucket": {"s3://backups", nil, "create it first"},
		"wrong key":      {"s3://backups", map[string]string{"AWS_ACCESS_KEY_ID": "stranger"}, "refuses the credentials"},
		"bad address":    {"s3://backups", map[string]string{"AWS_ENDPOINT_URL": "127.0.0.1:80"}, "AWS_ENDPOINT_URL"},
	} {
		t.Run(name, func(t *testing.T) {
			env := map[string]string{"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}
			maps.Copy(env, c.env)
			b, err := openBucket(appWith(t, env), c.target, false)
			if err == nil {
				err = b.Write(t.Context(), "x", write([]byte("x")))
			}
			if err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("got %v, want an error with %q", err, c.says)
			}
		})
	}
	if len(f.objects) > 0 {
		t.Error("a file was written")
	}
}

// TestCredentialsFromAFile reads the usual file.
func TestCredentialsFromAFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(path, []byte("[default]\naws_access_key_id = wrong\naws_secret_access_key = x\n[backups]\naws_access_key_id = key\naws_secret_access_key = secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, b := openFake(t, map[string]string{"AWS_ACCESS_KEY_ID": "", "AWS_SHARED_CREDENTIALS_FILE": path, "AWS_PROFILE": "backups"})
	if err := b.Write(t.Context(), "x", write([]byte("x"))); err != nil {
		t.Error(err)
	}
}
