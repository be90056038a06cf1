package server

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestOnlyALaterPodBeginsAnew(t *testing.T) {
	for _, tc := range []struct {
		name, mark, pod string
		want            []string
	}{
		{"not removed", "", "b", []string{"identity", "raft"}},
		{"the same pod", "removed\npod a\n", "a", []string{"REMOVED", "identity", "raft"}},
		{"no pod", "removed\npod a\n", "", []string{"REMOVED", "identity", "raft"}},
		{"removed outside of a pod", "removed\n", "b", []string{"REMOVED", "identity", "raft"}},
		{"a later pod", "removed\npod a\n", "b", nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			files := map[string]string{"identity": "n1", "raft": "log"}
			if tc.mark != "" {
				files[removedFile] = tc.mark
			}
			for name, text := range files {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 { // the second time there is nothing to do
				if err := renew(dir, tc.pod); err != nil {
					t.Fatal(err)
				}
			}
			entries, err := os.ReadDir(dir)
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				t.Fatal(err)
			}
			var got []string
			for _, e := range entries {
				got = append(got, e.Name())
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("the directory has %q, want %q", got, tc.want)
			}
			if tc.name == "a later pod" {
				if data, err := os.ReadFile(filepath.Join(dir+".removed-a", "raft")); err != nil || string(data) != "log" {
					t.Errorf("the former data: %q, %v", data, err)
				}
			}
		})
	}
}
