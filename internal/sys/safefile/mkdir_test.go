package safefile

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestMkdirAll: the directory above each new one is synced, and the parent of the last one in any case.
func TestMkdirAll(t *testing.T) {
	root := t.TempDir()
	for _, tc := range []struct {
		dir  string
		want []string
	}{
		{"a/b/c", []string{"a/b", "a", ""}},
		{"a/b/c", []string{"a/b"}},
		{"a/b/d", []string{"a/b"}},
		{"e", []string{""}},
	} {
		dir := filepath.Join(root, tc.dir)
		var want []string
		for _, w := range tc.want {
			want = append(want, filepath.Join(root, w))
		}
		if got, err := newNames(dir); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v, want %q", tc.dir, got, err, want)
		}
		if err := MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			t.Errorf("%s: %v, %v", tc.dir, info, err)
		}
	}
	file := filepath.Join(root, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := MkdirAll(filepath.Join(file, "x"), 0o700); err == nil {
		t.Error("a directory in a file was created")
	}
}
